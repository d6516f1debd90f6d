// The history as arrays, and the geometry on them: lanes, linearization points, visibility and hit tests.  This file
// does not touch the DOM, so tests can run it without a browser.
const clamp = (value, low, high) => Math.min(Math.max(value, low), high);

// The number of entries of a sorted array that are at most (or, with `strict`, less than) a value.
const rank = (sorted, value, strict = false, from = 0, to = sorted.length) => {
  while (from < to) {
    const middle = (from + to) >> 1;
    if (strict ? sorted[middle] < value : sorted[middle] <= value) from = middle + 1; else to = middle;
  }
  return from;
};

const readHistory = (table) => {
  const COLUMNS = 10, flat = table.columns, count = flat.length / COLUMNS;
  const ints = () => new Int32Array(count), doubles = () => new Float64Array(count);
  const process = ints(), call = ints(), result = ints(), outcome = ints(), part = ints(), id = doubles();
  const invoked = doubles(), completed = doubles(), began = doubles(), ended = doubles(), gave = doubles();
  for (let i = 0, at = 0, event = 0, clock = 0, identity = 0; i < count; i++, at += COLUMNS) {
    [process[i], call[i], result[i], outcome[i], part[i]] = flat.slice(at, at + 5);
    invoked[i] = event += flat[at + 5];
    completed[i] = flat[at + 6] < 0 ? Infinity : event + flat[at + 6];
    began[i] = clock += flat[at + 7];
    const end = flat[at + 8] < 0 ? Infinity : clock + flat[at + 8];
    ended[i] = completed[i] === Infinity ? Infinity : end;
    gave[i] = completed[i] === Infinity ? end : Infinity;       // when the client gave up
    id[i] = identity += flat[at + 9];
  }
  const truly = { from: began, to: ended, gave, end: table.ended || 1, origin: table.origin };
  const axes = { time: truly, even: null };
  // The evenly spaced axis: each event is at its rank among the calls and returns of the shown operations.
  const evenOut = (shown) => {
    const known = [];
    for (const i of shown) { known.push(invoked[i]); if (completed[i] < Infinity) known.push(completed[i]); }
    const events = Float64Array.from(known).sort(), step = (event) => (event === Infinity ? Infinity : rank(events, event, true) + 0.5);
    axes.even = { from: Float64Array.from(invoked, step), to: Float64Array.from(completed, step), end: events.length + 0.5, origin: 0, events };
    axes.even.gave = Float64Array.from(gave, (time, i) => (time === Infinity ? Infinity : axes.even.from[i] + 1));
    for (const way of orders.flat()) delete way.points.even;
    // A band has only timestamps.  On the even axis it starts and ends between the neighbouring events.
    const times = Float64Array.from(shown.flatMap((i) => (ended[i] < Infinity ? [began[i], ended[i]] : [began[i]]))).sort();
    axes.even.times = times;                      // the times of the events, ascending
    for (const band of bands) band.even = [rank(times, band.time[0], true), band.time[1] >= truly.end ? axes.even.end : rank(times, band.time[1])];
  };
  const bands = table.bands.map(([from, to, what]) => ({ what, time: [from, to < 0 ? truly.end : to] }));

  const orders = table.orders.map((ways, part) => ways.map(({ operations, states, stuck, reasons, more }) => {
    let number = 0, state = table.initial;
    const list = Int32Array.from(operations, (difference) => (number += difference));
    const after = Int32Array.from(states, (text) => (state = text < 0 ? state : text));
    const place = new Map();
    list.forEach((operation, position) => place.set(operation, position));
    return { list, after, place, stuck, more, undecided: table.parts[part][1] === "unknown", reasons: new Map(reasons), points: {} };
  }));
  // Choose each linearization point between the earliest and latest time that the order allows, so that the points
  // never go backwards and each lies within its bar.
  const pointsOf = (order, name) => {
    if (order.points[name]) return order.points[name];
    const axis = axes[name], { list, stuck } = order, size = list.length, points = new Float64Array(size), last = new Float64Array(size);
    for (let k = size - 1, until = stuck < 0 ? axis.end : axis.to[stuck]; k >= 0; k--) last[k] = until = Math.min(until, axis.to[list[k]]);
    for (let k = 0, since = 0; k < size; k++) {
      since = Math.max(since, axis.from[list[k]]);
      points[k] = (since + Math.max(last[k], since)) / 2;
    }
    return (order.points[name] = points);
  };
  const text = (number) => (number < 0 ? "" : table.texts[number]);
  const title = (i) => `${table.processes[process[i]]} ${text(call[i])}${result[i] < 0 ? "" : ` → ${text(result[i])}`}`;

  // If not all names fit, prefer the processes in the evidence, and then those of the candidates for the next step.
  const blamed = [...table.evidence, ...table.cycles.flatMap(([, operations]) => operations), ...orders.flatMap((ways) => ways.slice(0, 1).map(({ stuck }) => stuck))];
  const candidates = orders.flatMap((ways) => (ways[0]?.stuck >= 0 ? [...ways[0].reasons.keys()] : []));
  const named = new Set(blamed.filter((i) => i >= 0).map((i) => process[i])), besides = new Set(candidates.map((i) => process[i]));
  // Return a lane's label: as many of its processes with visible operations as fit.
  const labelOf = ({ list, names }, [first, last], most) => {
    const seen = list.slice(first, Math.min(last, first + 400)), weight = (name) => (named.has(name) ? 0 : besides.has(name) ? 1 : 2);
    const there = [...new Set((seen.length ? seen : list).map((i) => process[i]))].sort((a, b) => weight(a) - weight(b)).map((name) => table.processes[name]);
    const more = (told) => (names.length > told ? ` +${names.length - told}` : "");
    let told = there.length;
    while (told > 1 && there.slice(0, told).join(" ").length + more(told).length > most) told--;
    const text = there.slice(0, told).join(" ");
    return text.length + more(told).length <= most ? text + more(told) : text.length > most ? `${text.slice(0, most - 1)}…` : text;
  };

  // Return the shown operations of each lane, in invocation order.
  const laneOf = ints();
  table.lanes.forEach((processes, lane) => processes.forEach((name) => { laneOf[name] = lane; }));
  const lanesOf = (wanted) => {
    const lanes = table.lanes.map((names) => ({ names: names.map((name) => table.processes[name]), named: names.some((name) => named.has(name)), list: [] }));
    for (let i = 0; i < count; i++) if (wanted(i)) lanes[laneOf[process[i]]].list.push(i);
    return lanes.filter((lane) => lane.list.length).map((lane, row) => ({ ...lane, row, open: lane.list.find((i) => completed[i] === Infinity) }));
  };
  return {
    ...table, count, process, call, result, outcome, part, id, invoked, completed, began, ended, axes, bands, orders, pointsOf,
    text, title, lanesOf, laneOf, evenOut, named, labelOf,
  };
};

// Return the visible range of a lane's list: from the first operation that has not ended before `left` to the last that
// has begun by `right`.  A lane's operations do not overlap, except that others may follow a pending one.
const inSight = (list, axis, left, right) => {
  const begun = (x) => {
    let from = 0, to = list.length;
    while (from < to) { const middle = (from + to) >> 1; if (axis.from[list[middle]] <= x) from = middle + 1; else to = middle; }
    return from;
  };
  let first = Math.max(begun(left) - 1, 0);
  if (first < list.length && axis.to[list[first]] < left) first++;
  return [first, begun(right)];
};

// Choose the axis range that shows an operation, and report whether it and the related ones are at least `least` pixels
// wide.  Try all of a short history, then the related operations with their surroundings, then only the neighbours.
const closeUp = (axis, shown, i, matter, room, least, named = []) => {
  const { from, to } = axis, at = rank(shown, i) - 1, open = (one) => to[one] === Infinity, until = (one) => (open(one) ? from : to)[one];
  const around = (before, after, others = []) => {
    const told = [...shown.slice(Math.max(at - before, 0), at + 1), ...others], last = shown[Math.min(at + after, shown.length - 1)];
    return [Math.min(...told.map((one) => from[one])), Math.max(from[last], until(i), ...others.map(until))];
  };
  const clear = ([left, right]) => [i, ...matter].every((one) => {
    const outside = one !== i && (from[one] < left || to[one] > right);
    return outside || open(one) || (to[one] - from[one]) * room >= least * (right - left);
  });
  const stretches = [around(18, 9, matter), around(6, 3, matter), ...[[18, 9, named], [5, 2, named], [18, 9], [12, 6], [8, 4], [5, 2]].filter(([, , some]) => some?.length !== 0).map((sizes) => around(...sizes))];
  if (shown.length <= 60) stretches.unshift([0, axis.end]);
  const found = stretches.find(clear);
  return { stretch: found ?? stretches.at(-1), clear: found !== undefined };
};

// Zoom a horizontal scale (`scale` pixels per unit, `left` at the left edge) around a fixed pixel.
const zoomed = ({ left, scale }, factor, pixel, limits) => {
  const next = clamp(scale * factor, limits.least, limits.most);
  return { scale: next, left: left + pixel / scale - pixel / next };
};

// Limit panning so that at most a tenth of the window is empty.
const held = ({ left, scale }, end, width) => {
  const room = width / scale, margin = 0.1 * room;
  return { scale, left: room >= end ? clamp(left, end - room, 0) : clamp(left, -margin, end + margin - room) };
};

// Return a tick distance of 1, 2 or 5 times a power of ten, with a minimum in pixels.
const tickStep = (scale, pixels, least) => {
  const wanted = Math.max(pixels / scale, least), power = 10 ** Math.floor(Math.log10(wanted));
  return [1, 2, 5, 10].map((factor) => factor * power).find((step) => step >= wanted * 0.999);
};
// Return the axis positions of round timestamps (or event numbers) from `left` to `right`.
const ticksOf = ({ origin }, left, right, step) => {
  const ticks = [];
  for (let value = Math.ceil((Math.max(left, 0) + origin) / step) * step; value - origin <= right; value += step) ticks.push(value - origin);
  return ticks;
};
const tickText = (value, step) => (value / 1e6).toFixed(clamp(Math.ceil(6 - Math.log10(step) - 1e-9), 0, 6));

// Return the operation of a lane within `slack` units of a time.  Among pending ones, choose the latest.
const operationAt = (list, axis, x, slack) => {
  const [, end] = inSight(list, axis, x, x + slack);
  let best = -1, least = Infinity;
  for (let k = end - 1; k >= Math.max(0, end - 40); k--) {
    const i = list[k], away = x < axis.from[i] ? axis.from[i] - x : Math.max(x - axis.to[i], 0);
    if (away <= slack && away < least) { best = i; least = away; }
    if (least === 0) break;
  }
  return best;
};

// Route the arrows between boxes.  For each step [before, after, label], return its start, control point and end, and the
// centre and width of its label.  If two boxes overlap in time, the arrow is vertical, with its own x for each step.  Otherwise
// it leaves towards the other lane and enters that box from the side.  Labels avoid boxes, flags and each other.
const arrowsOf = (boxes, steps, widthOf) => {
  const taken = [...boxes.values()].flatMap(({ left, right, top, bottom, flag }) => [[left, top, right, bottom], [left, top - 17, left + flag, top]]);
  return steps.map(([before, after, told], k) => {
    const a = boxes.get(before), b = boxes.get(after), low = Math.max(a.left, b.left), high = Math.min(a.right, b.right), width = widthOf(told);
    const beside = a.top === b.top, forward = a.left <= b.left, middle = (b.top + b.bottom) / 2, inset = Math.min((a.right - a.left) * 0.4, 60);
    const down = beside ? forward : b.top > a.top, begin = down ? a.bottom : a.top;
    const leave = forward ? a.right - inset : a.left + inset, enter = forward ? b.left : b.right;
    const clear = Math.max(low, down ? b.left + b.flag : a.left + a.flag), since = high - clear > 8 ? clear : low;
    const upright = since + (high - since) * (0.1 + (0.8 * (k + 0.5)) / steps.length);
    let from = [leave, begin], over = [leave, middle], to = [enter, middle];
    if (beside) { to = [forward ? b.left + 8 : b.right - 8, begin]; over = [(leave + to[0]) / 2, begin + (down ? 34 : -34)]; }
    else if (high - low > 8) { from = [upright, begin]; to = [upright, down ? b.top : b.bottom]; over = [upright, (from[1] + to[1]) / 2]; }
    const at = (t) => [0, 1].map((one) => (1 - t) ** 2 * from[one] + 2 * t * (1 - t) * over[one] + t * t * to[one]);
    const around = ([x, y]) => [x - width / 2, y - 8, x + width / 2, y + 8];
    const free = ([left, top, right, bottom]) => taken.every((one) => right <= one[0] || left >= one[2] || bottom <= one[1] || top >= one[3]);
    const place = [0.5, 0.4, 0.6, 0.3, 0.7, 0.2, 0.8, 0.12, 0.88].map(at).find((spot) => free(around(spot))) ?? at(0.5);
    taken.push(around(place));
    return { from, over, to, label: [...place, width] };
  });
};
