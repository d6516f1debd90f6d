// Draw the history on a canvas.  Each change redraws the visible range only.
const makeChart = (history, canvas) => {
  // Process names are on the left.  Those in the evidence are shown in full unless they are very long.
  const longest = Math.max(0, ...[...history.named].map((name) => history.processes[name].length));
  const AXIS = 22, HEAD = AXIS + 14, GUTTER = clamp(7 * (longest + 4) + 12, 74, 150), FAR = 3000, FONT = '11px ui-monospace, "SF Mono", Menlo, Consolas, "DejaVu Sans Mono", monospace';
  const pen = canvas.getContext("2d");
  const view = {
    width: 800, height: 400, ratio: 1, left: 0, scale: 1, top: 0, tall: 26, axis: history.timed ? "time" : "even",
    part: -1, way: 0, line: true, lanes: [], shown: [], row: new Int32Array(history.count).fill(-1),
    hovered: -1, selected: -1, hits: [], anomaly: -1,
  };
  let colours = {}, letter = 6.6;
  const dress = () => {                           // read the light or dark colours from the style sheet
    const style = getComputedStyle(document.documentElement);
    const names = ["paper", "panel", "ink", "soft", "faint", "line", "rule", "red", "wash", "green", "amber", "grey", "blue", "halo", "t3", "t4", "t6"];
    colours = Object.fromEntries(names.map((name) => [name, style.getPropertyValue(`--${name}`).trim()]));
    pen.font = FONT;
    letter = pen.measureText("mmmmmmmmmm").width / 10 || 6.6;
  };
  const axis = () => history.axes[view.axis];
  const X = (value) => GUTTER + (value - view.left) * view.scale;
  const end = (i) => { const to = axis().to[i]; return to === Infinity ? axis().end : to; };
  const Y = (i) => HEAD + view.row[i] * view.tall - view.top;
  const room = () => view.width - GUTTER;
  const limits = () => {
    const whole = (room() * (view.anomaly >= 0 ? 0.95 : 1)) / axis().end;
    return { least: Math.min(whole, view.anomaly >= 0 ? 400 : 40), most: view.axis === "even" ? Math.max(view.anomaly >= 0 ? whole : 0, 90) : 30 };
  };
  // A tall enough lane leaves room above and below its bars for the edges of a cycle.
  const pad = () => (view.anomaly >= 0 && view.tall > 60 ? view.tall * 0.28 : view.tall > 12 ? 3 : view.tall > 5 ? 1 : 0);
  const spot = (i) => Y(i) + view.tall * (view.tall >= 26 ? 0.7 : 0.5);      // the y of a linearization point, below the label
  // Show one part or all parts.  If `chosen` is given, show only those operations.
  const choose = (part, chosen = null) => {
    view.part = part;
    view.way = 0;
    view.lanes = history.lanesOf((i) => (part < 0 || history.part[i] === part) && (!chosen || chosen(i)));
    view.row.fill(-1);
    for (const { row, list } of view.lanes) for (const i of list) view.row[i] = row;
    view.shown = Array.from({ length: history.count }, (_, i) => i).filter((i) => view.row[i] >= 0);
    history.evenOut(view.shown);
  };
  const partInSight = () => (view.part >= 0 ? view.part : history.parts.length === 1 ? 0 : view.selected >= 0 ? history.part[view.selected] : -1);
  const orderOf = (part) => (part < 0 ? undefined : history.orders[part][part === partInSight() ? view.way : 0] ?? history.orders[part][0]);

  // ---- bars -----------------------------------------------------------------------------------------------------------------
  const ending = [...history.orders.keys()].filter((part) => history.orders[part][0]?.stuck >= 0);
  const inks = () => [colours.green, colours.grey, colours.amber];
  const label = (i, x, width, y, high, over = false) => {
    const letters = Math.floor((width - 8) / letter);
    if (letters < 1 || high < 11) return;
    const name = view.part >= 0 ? history.parts[view.part][0] : "";     // labels need not repeat the part's name
    const call = history.text(history.call[i]).replace(`(${name}, `, "(").replace(`(${name})`, "()").replace("(None)", "()");
    const found = history.text(history.result[i]), result = history.outcome[i] === 2 ? "?" : name && found.startsWith(`(${name}, `) ? found.slice(name.length + 3, -1) : found;
    const inside = call.replace(/^[^(]*\(|\)$/g, "");
    const whole = result ? `${call} → ${result}` : call;
    const choices = [whole, result && inside ? `${inside} → ${result}` : whole, call.endsWith("()") && result ? `→${result}` : call, result && call.endsWith("()") ? result : inside];
    const told = choices.find((text) => text && text.length <= letters) ?? (letters >= 5 ? `${choices[0].slice(0, letters - 1)}…` : "");
    if (!told) return;
    const line = y + high * (high >= 20 ? 0.38 : 0.5) + 4;
    for (const [colour, alpha] of over ? [[colours.paper, 1], [inks()[history.outcome[i]], 0.26]] : []) {  // hide anything drawn over the bar
      pen.fillStyle = colour;
      pen.globalAlpha = alpha;
      pen.fillRect(x + 3, line - 10, Math.min(told.length * letter + 4, width - 4), 14);
    }
    pen.globalAlpha = 1;
    pen.fillStyle = history.outcome[i] === 1 ? colours.soft : colours.ink;
    pen.fillText(told, x + 5, line);
  };
  const bar = (i, y, high, next = Infinity) => {
    const from = axis().from[i], pending = axis().to[i] === Infinity, gave = axis().gave[i];
    const x = Math.max(X(from), GUTTER - 4), until = pending ? (gave === Infinity ? X(axis().end) : Math.max(X(gave), x + 3)) : X(axis().to[i]);
    const width = Math.max(Math.min(until, view.width + 4) - x, 2), ink = inks()[history.outcome[i]];
    pen.globalAlpha = history.outcome[i] === 1 ? 0.16 : 0.26;
    pen.fillStyle = ink;
    pen.fillRect(x, y, width, high);
    pen.globalAlpha = 1;
    if (width > 4) {
      pen.fillRect(x, y, 2, high);
      if (!pending) pen.fillRect(x + width - 1, y, 1, high);
    }
    if (pending && width > 4) {
      pen.strokeStyle = ink;
      pen.lineWidth = 1;
      pen.setLineDash([5, 3]);
      pen.beginPath();
      for (const line of [y + 0.5, y + high - 0.5]) { pen.moveTo(x, line); pen.lineTo(x + width, line); }
      pen.stroke();
      pen.setLineDash([]);
    }
    if (history.outcome[i] === 1 && width > 6 && width < 5 * letter) {  // a failed operation is crossed out
      pen.strokeStyle = colours.faint;
      pen.lineWidth = 1;
      pen.beginPath();
      pen.moveTo(x + 2, y + high / 2);
      pen.lineTo(x + width - 1, y + high / 2);
      pen.stroke();
    }
    label(i, x, pending ? Math.min(X(axis().end), view.width, next - 4) - x : width, y, high);
  };
  const drawLane = ({ row, list, open }) => {
    const y = HEAD + row * view.tall - view.top, edge = pad(), high = view.tall - 2 * edge;
    const [first, last] = inSight(list, axis(), view.left, view.left + room() / view.scale), ink = inks(), { from, to, gave } = axis();
    // Pending operations may take effect at any later time, so the lane is open-ended from the first of them.
    if (open !== undefined && X(from[open]) < view.width) {
      const left = Math.max(X(from[open]), GUTTER), right = Math.min(X(axis().end), view.width);
      pen.strokeStyle = ink[2];
      pen.lineWidth = 1;
      pen.setLineDash([5, 3]);
      pen.beginPath();
      pen.moveTo(left, y + edge + high - 0.5);
      pen.lineTo(right, y + edge + high - 0.5);
      pen.stroke();
      pen.setLineDash([]);
    }
    let painted = -1;                             // the last pixel that a bar covers
    for (let k = first; k < last; k++) {
      const i = list[k], pending = to[i] === Infinity, stop = X(pending ? gave[i] : to[i]);
      if (stop - X(from[i]) > 1.5) {
        bar(i, y + edge, high, pending && k + 1 < list.length ? X(from[list[k + 1]]) : Infinity);
        painted = Math.max(painted, Math.min(stop, view.width));
        continue;
      }
      if (stop <= painted + 0.5) continue;
      const x = Math.max(X(from[i]), painted);
      painted = Math.max(stop, x + 1);
      pen.globalAlpha = 0.5;
      pen.fillStyle = ink[history.outcome[i]];
      pen.fillRect(x, y + edge, painted - x, high);
      pen.globalAlpha = 1;
    }
    return last - first;
  };

  // ---- the order ----------------------------------------------------------------------------------------------------------------
  const drawOrder = (order, strong) => {
    const points = history.pointsOf(order, view.axis), { list } = order;
    const from = Math.max(rank(points, view.left, true) - 1, 0), to = Math.min(rank(points, view.left + room() / view.scale) + 1, list.length);
    if (to - from > FAR || to <= from) return;
    const crowded = to - from > 160, middle = (k) => [X(points[k]), spot(list[k])];
    if (strong) {
      pen.strokeStyle = colours.blue;
      pen.globalAlpha = crowded ? 0.3 : 0.75;
      pen.lineWidth = crowded ? 0.8 : 1.3;
      pen.lineJoin = "round";
      pen.beginPath();
      for (let k = from; k < to; k++) pen[k === from ? "moveTo" : "lineTo"](...middle(k));
      pen.stroke();
      pen.globalAlpha = 1;
    }
    const size = clamp(Math.min(view.tall / 5, (room() / (to - from)) * 0.9), 1.2, 3.6);
    pen.fillStyle = colours.blue;
    pen.strokeStyle = colours.paper;
    pen.lineWidth = 1.2;
    for (let k = from; k < to; k++) {
      const [x, y] = middle(k);
      if (x < GUTTER - 4 || x > view.width + 4) continue;
      pen.beginPath();
      pen.arc(x, y, size, 0, 2 * Math.PI);
      pen.fill();
      if (size > 2.5) pen.stroke();
    }
    if (!strong || view.tall < 18) return;
    // Label the state after each operation where there is room.
    pen.fillStyle = colours.blue;
    let free = GUTTER;
    for (let k = Math.max(from, 0); k < to; k++) {
      const before = k ? order.after[k - 1] : history.initial, told = history.text(order.after[k]), x = X(points[k]);
      if (order.after[k] === before || told.length > 24 || x < free || x + told.length * letter > view.width) continue;
      tag(told, x + 7, spot(list[k]));
      free = x + told.length * letter + 14;
    }
  };
  const tag = (told, x, y) => {                   // draw a state at a corner of the order's line
    pen.font = FONT.replace("11px", "9.5px");
    const width = pen.measureText(told).width;
    pen.fillStyle = colours.paper;
    pen.globalAlpha = 0.8;
    pen.fillRect(x - 2, y - 6, width + 4, 10);
    pen.globalAlpha = 1;
    pen.fillStyle = colours.blue;
    pen.fillText(told, x, y + 2);
    pen.font = FONT;
  };

  // ---- highlights -----------------------------------------------------------------------------------------------------------------
  // Return the visible end of a bar.  A pending operation's bar is covered by its client's next operation.
  const seenTo = (i) => {
    if (axis().to[i] !== Infinity) return axis().to[i];
    const { list } = view.lanes[view.row[i]], next = list[rank(list, i)];
    return next === undefined ? axis().end : Math.max(axis().from[next], axis().from[i]);
  };
  const frame = (i, colour, thick, dash = [], out = 0) => {
    if (view.row[i] < 0) return;
    const x = clamp(X(axis().from[i]), GUTTER, view.width + 4), to = clamp(X(seenTo(i)), GUTTER, view.width + 6);
    if (to <= GUTTER || x > view.width) return;
    pen.strokeStyle = colour;
    pen.lineWidth = thick;
    pen.setLineDash(dash);
    pen.strokeRect(x - 1 - out, Y(i) + pad() - 1.5 - out, Math.max(to - x + 2, 4) + 2 * out, Math.max(view.tall - 2 * pad() + 3, 2) + 2 * out);
    pen.setLineDash([]);
  };
  const flag = (i, told, colour) => {             // draw a label above a bar
    if (view.row[i] < 0 || X(axis().from[i]) > view.width || X(end(i)) < GUTTER) return;
    pen.font = `bold ${FONT}`;
    const width = pen.measureText(told).width + 10, x = clamp(X(axis().from[i]) - 1, GUTTER + 2, Math.max(view.width - width - 4, GUTTER));
    const y = Math.max(Y(i) + pad() - 17, AXIS);
    pen.fillStyle = colour;
    pen.fillRect(x, y, width, 15);
    pen.fillStyle = colours.paper;
    pen.fillText(told, x + 5, y + 11);
    pen.font = FONT;
  };
  const drawEnd = (order) => {                    // mark the end of a partial order (invalid or undecided)
    if (order.stuck < 0) return;
    const ink = order.undecided ? colours.amber : colours.red;
    for (const i of order.reasons.keys()) if (i !== order.stuck) frame(i, colours.amber, 1.6, [4, 3]);
    const points = history.pointsOf(order, view.axis), k = order.list.length - 1, stuck = order.stuck;
    pen.globalAlpha = 0.22;
    pen.fillStyle = ink;
    if (view.row[stuck] >= 0) pen.fillRect(Math.max(X(axis().from[stuck]), GUTTER), Y(stuck) + 2, Math.max(X(end(stuck)) - Math.max(X(axis().from[stuck]), GUTTER), 3), view.tall - 4);
    pen.globalAlpha = 1;
    frame(stuck, ink, 2.4);
    if (k >= 0 && view.row[stuck] >= 0) {         // link the last placed operation to the stuck one
      const x = X(points[k]), y = spot(order.list[k]), goal = clamp((X(axis().from[stuck]) + X(end(stuck))) / 2, X(points[k]), X(end(stuck)));
      pen.strokeStyle = ink;
      pen.lineWidth = 1.6;
      pen.setLineDash([3, 3]);
      pen.beginPath();
      pen.moveTo(x, y);
      pen.lineTo(goal, spot(stuck));
      pen.stroke();
      pen.setLineDash([]);
      pen.beginPath();
      const cross = order.undecided ? 0 : Math.min(5, view.tall / 4), cy = spot(stuck);
      pen.moveTo(goal - cross, cy - cross); pen.lineTo(goal + cross, cy + cross);
      pen.moveTo(goal + cross, cy - cross); pen.lineTo(goal - cross, cy + cross);
      pen.lineWidth = 2.4;
      pen.stroke();
    }
    if (order === orderOf(partInSight())) flag(stuck, order.undecided ? "not decided: the search got this far" : "cannot be placed", ink);
  };
  const drawCycle = ([, operations, steps, witnesses]) => {
    operations.forEach((i, place) => frame(i, colours.red, place === operations.length - 1 ? 2.4 : 1.6));
    const boxes = new Map([...operations, ...witnesses].filter((i) => view.row[i] >= 0).map((i) => {
      const left = clamp(X(axis().from[i]), GUTTER, view.width), right = clamp(X(seenTo(i)), left, view.width);
      return [i, { left, right, top: Y(i) + pad(), bottom: Y(i) + view.tall - pad(), flag: 12 + letter * `T${history.id[i]}`.length }];
    }));
    const shades = { wr: colours.t4, rw: colours.t3, ww: colours.t6 }, dashes = { wr: [7, 3], rw: [2, 3], ww: [] };
    const drawn = steps.filter(([before, after]) => boxes.has(before) && boxes.has(after));
    const arrows = arrowsOf(boxes, drawn, (told) => pen.measureText(told).width + 6);
    arrows.forEach(({ from: [x1, y1], over: [mx, my], to: [x2, y2] }, k) => {
      const kind = drawn[k][2].split(" ")[0], away = Math.hypot(x2 - mx, y2 - my) || 1, ux = (x2 - mx) / away, uy = (y2 - my) / away;
      pen.strokeStyle = pen.fillStyle = shades[kind] ?? colours.soft;
      pen.lineWidth = 1.8;
      pen.setLineDash(dashes[kind] ?? [9, 3, 2, 3]);
      pen.beginPath();
      pen.moveTo(x1, y1);
      pen.quadraticCurveTo(mx, my, x2 - 6 * ux, y2 - 6 * uy);
      pen.stroke();
      pen.setLineDash([]);
      pen.beginPath();
      pen.moveTo(x2, y2);
      pen.lineTo(x2 - 10 * ux - 4.5 * uy, y2 - 10 * uy + 4.5 * ux);
      pen.lineTo(x2 - 10 * ux + 4.5 * uy, y2 - 10 * uy - 4.5 * ux);
      pen.fill();
    });
    for (const [i, { left, right, top, bottom }] of boxes) {
      label(i, left, right - left, top, bottom - top, true);
      flag(i, `T${history.id[i]}`, operations.includes(i) ? colours.red : colours.soft);
    }
    arrows.forEach(({ label: [x, y, width] }, k) => {
      pen.fillStyle = colours.paper;
      pen.fillRect(x - width / 2, y - 7, width, 14);
      pen.fillStyle = shades[drawn[k][2].split(" ")[0]] ?? colours.soft;
      pen.fillText(drawn[k][2], x - width / 2 + 3, y + 4);
    });
  };

  // ---- axis, bands and lane names ----------------------------------------------------------------------------------------------------
  const drawGround = () => {
    pen.fillStyle = colours.paper;
    pen.fillRect(0, 0, view.width, view.height);
    for (const { row } of view.lanes) {
      const y = HEAD + row * view.tall - view.top;
      if (row % 2 || y + view.tall < AXIS || y > view.height) continue;
      pen.fillStyle = colours.panel;
      pen.globalAlpha = 0.55;
      pen.fillRect(GUTTER, y, room(), view.tall);
      pen.globalAlpha = 1;
    }
    if (history.bands.length) drawBands();
  };
  // Draw the incident bands.  Each label goes below the lanes, in the first of four rows with room.
  const drawBands = () => {
    const small = letter * 0.87, free = [-Infinity, -Infinity, -Infinity, -Infinity], labels = [];
    const seen = history.bands.filter(({ [view.axis]: [from, to] }) => X(to) >= GUTTER && X(from) <= view.width);
    for (const { what, [view.axis]: [from] } of seen) {
      const x = Math.max(X(from), GUTTER), row = free.findIndex((until) => until < x), most = Math.floor((view.width - x - 6) / small);
      if (row < 0 || most < 3) continue;
      const told = what.length > most ? `${what.slice(0, most - 1)}…` : what;
      free[row] = x + 10 + told.length * small;
      labels.push([told, x + 3, row]);
    }
    const rows = labels.reduce((most, [, , row]) => Math.max(most, row + 1), 1), bottom = HEAD + view.lanes.length * view.tall - view.top;
    const foot = Math.min(bottom + 6 + 11 * rows, view.height);
    pen.fillStyle = colours.red;
    for (const { [view.axis]: [from, to] } of seen) {
      const x = Math.max(X(from), GUTTER);
      pen.globalAlpha = 0.09;
      pen.fillRect(x, AXIS, Math.max(X(to), x + 1) - x, foot - AXIS);
      pen.globalAlpha = 0.5;
      pen.fillRect(x, AXIS, 1, foot - AXIS);
    }
    pen.globalAlpha = 1;
    pen.font = FONT.replace("11px", "9.5px");
    for (const [told, x, row] of labels) pen.fillText(told, x, foot - 4 - 11 * (rows - 1 - row));
    pen.font = FONT;
  };
  const lastInSight = () => Math.min(view.left + room() / view.scale, view.axis === "even" ? axis().events.length - 1 : axis().end);
  const fine = () => {                            // label resolution in microseconds: 1,000 unless neighbours would look the same
    const step = tickStep(view.scale, 90, 1);
    if (view.axis !== "even") return step;
    const times = ticksOf(axis(), view.left, lastInSight(), step).map((place) => axis().times[place] + history.origin);
    return times.some((time, k) => k > 0 && time !== times[k - 1] && tickText(time, 1000) === tickText(times[k - 1], 1000)) ? 1 : 1000;
  };
  const tick = () => {                            // a tick distance that leaves room for the labels
    const letters = tickText(history.origin + history.axes.time.end, fine()).length + 2;
    return tickStep(view.scale, Math.max(90, letters * letter + 16), 1);
  };
  const drawAxis = () => {
    const even = view.axis === "even", step = tick();
    pen.fillStyle = colours.paper;
    pen.fillRect(0, 0, view.width, AXIS);
    pen.fillStyle = colours.line;
    pen.fillRect(0, AXIS - 1, view.width, 1);
    const finest = even ? fine() : step;
    for (const value of ticksOf(axis(), view.left, lastInSight(), step)) {
      const x = X(value), time = even ? axis().times[value] : value;
      pen.fillStyle = colours.soft;
      const told = history.timed ? `${tickText(time + history.origin, finest)} s` : `#${axis().events[value]}`;
      if (x + told.length * letter < view.width) pen.fillText(told, x + 2, AXIS - 7);
    }
  };
  const drawGutter = () => {
    pen.fillStyle = colours.paper;
    pen.fillRect(0, AXIS, GUTTER, view.height);
    pen.fillStyle = colours.line;
    pen.fillRect(GUTTER - 1, AXIS, 1, view.height);
    pen.fillStyle = colours.soft;
    pen.fillText(history.timed ? "" : "event", 8, AXIS - 7);
    // If the lanes are too thin for names, name only those in the evidence.
    const every = Math.max(Math.ceil(11 / view.tall), 1), most = Math.floor((GUTTER - 12) / letter), right = view.left + room() / view.scale;
    const told = every > 1 ? view.lanes.filter(({ named }) => named).map(({ row }) => row) : [];
    for (const lane of view.lanes) {
      const { row, list, named } = lane, y = HEAD + row * view.tall - view.top;
      if (y + view.tall < AXIS || y > view.height) continue;
      if (!named && (row % every || told.some((other) => Math.abs(other - row) < every))) continue;
      pen.fillText(history.labelOf(lane, inSight(list, axis(), view.left, right), most), 8, y + view.tall / 2 + 4);
    }
  };
  const draw = () => {
    const start = performance.now(), bottom = HEAD + view.lanes.length * view.tall;
    pen.setTransform(view.ratio, 0, 0, view.ratio, 0, 0);
    pen.font = FONT;
    drawGround();
    pen.save();
    pen.beginPath();
    pen.rect(GUTTER, AXIS, room(), view.height);
    pen.clip();
    drawGrid();
    let seen = 0;
    for (const lane of view.lanes) {
      const y = HEAD + lane.row * view.tall - view.top;
      if (y + view.tall >= AXIS && y <= view.height) seen += drawLane(lane);
    }
    const chosen = partInSight();
    if (view.line && history.parts.length) {
      const others = view.part < 0 && seen < FAR ? history.orders.keys() : [];
      for (const part of others) if (part !== chosen && history.orders[part].length) drawOrder(history.orders[part][0], false);
      if (chosen >= 0 && orderOf(chosen)) drawOrder(orderOf(chosen), true);
    }
    if (view.anomaly < 0) for (const i of history.evidence) frame(i, colours.red, 1.6);
    for (const part of ending) if (view.part < 0 || view.part === part) drawEnd(orderOf(part));
    if (view.anomaly >= 0) drawCycle(history.cycles[view.anomaly]);
    for (const i of view.hits.slice(0, FAR)) frame(i, colours.amber, 2);
    for (const [i, colour, thick] of [[view.selected, colours.blue, 2.4], [view.hovered, colours.ink, 1.2]]) if (i >= 0) frame(i, colour, thick, [], 2);
    pen.restore();
    if (bottom - view.top < view.height) { pen.fillStyle = colours.line; pen.fillRect(0, bottom - view.top, view.width, 1); }
    drawAxis();
    drawGutter();
    performance.measure("draw", { start, end: performance.now() });
  };
  const drawGrid = () => {
    pen.fillStyle = colours.rule;
    for (const value of ticksOf(axis(), view.left, lastInSight(), tick())) pen.fillRect(X(value), AXIS, 1, view.height);
  };
  const resize = (width, height, ratio) => {
    Object.assign(view, { width, height, ratio });
    canvas.width = Math.round(width * ratio);
    canvas.height = Math.round(height * ratio);
    Object.assign(canvas.style, { width: `${width}px`, height: `${height}px` });
  };
  const at = (px, py) => {                        // the operation at a pixel, or -1
    const lane = view.lanes[Math.floor((py - HEAD + view.top) / view.tall)];
    if (!lane || px < GUTTER || py < AXIS) return -1;
    return operationAt(lane.list, axis(), view.left + (px - GUTTER) / view.scale, 4 / view.scale);
  };
  return { view, dress, draw, resize, choose, at, axis, X, Y, end, room, limits, partInSight, orderOf, HEAD, GUTTER };
};
