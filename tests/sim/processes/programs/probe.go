// Each command uses one part of Go's runtime.  This must compile with Go 1.13.
package main

import (
	entropy "crypto/rand"
	"fmt"
	"io"
	"io/ioutil"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func printClocks() {
	start := time.Now()
	time.Sleep(time.Hour)
	var coarse syscall.Timeval
	check(syscall.Gettimeofday(&coarse))
	fmt.Println(start.Unix(), time.Now().Unix(), coarse.Sec, time.Since(start).Round(time.Second))
}

// printEntropy prints one line for each source.
func printEntropy() {
	key := make([]byte, 8)
	_, err := entropy.Read(key)
	check(err)
	fmt.Printf("%x\n", key)
	numbers := map[int]bool{}
	for number := 0; number < 40; number++ {
		numbers[number] = true
	}
	for number := range numbers {
		fmt.Print(number, " ")
	}
	fmt.Println()
	ready := make(chan int)
	close(ready)
	for round := 0; round < 60; round++ {
		select {
		case <-ready:
			fmt.Print("a")
		case <-ready:
			fmt.Print("b")
		}
	}
	fmt.Println()
}

// printVariables prints the environment, the random choices after reading it, and one variable of a child.
func printVariables() {
	fmt.Println(os.Environ())
	printEntropy()
	output, err := exec.Command("sh", "-c", "echo [$KILLPOINT_OTHER_1]").Output()
	check(err)
	fmt.Print(string(output))
}

func dereferenceNil() {
	defer func() { fmt.Println("recovered", recover() != nil) }()
	var missing *int
	fmt.Println(*missing)
}

func useRuntime() {
	dereferenceNil()
	ended := make(chan int)
	for count := 0; count < 3; count++ {
		go func() { runtime.LockOSThread(); ended <- 1 }() // its thread ends with it
		<-ended
	}
	runtime.GC()
	self, err := os.Executable()
	check(err)
	for _, words := range [][]string{{"echo", "shell"}, {self, "child"}, {"/proc/self/exe", "child"}} {
		output, err := exec.Command(words[0], words[1:]...).Output()
		check(err)
		fmt.Print(string(output))
	}
	fmt.Println("missing", exec.Command("./absent").Run() != nil)
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGTERM)
	check(syscall.Kill(os.Getpid(), syscall.SIGTERM))
	fmt.Println(<-signals)
}

func serve() {
	listener, err := net.Listen("tcp", ":7")
	check(err)
	for {
		connection, err := listener.Accept()
		check(err)
		go io.Copy(connection, connection)
	}
}

func call() {
	time.Sleep(time.Second)
	connection, err := net.Dial("tcp", "server:7")
	check(err)
	fmt.Fprintln(connection, "hello")
	var answer string
	fmt.Fscanln(connection, &answer)
	_, err = net.Dial("tcp", "absent:7")
	interfaces, _ := net.Interfaces()
	fmt.Println(answer, err != nil, len(interfaces))
}

// save prints what an earlier start has left, and then writes one file with a sync and one without.
func save() {
	if synced, err := ioutil.ReadFile("synced"); err == nil {
		unsynced, _ := ioutil.ReadFile("unsynced")
		fmt.Printf("%q %q\n", synced, unsynced)
		return
	}
	for _, name := range []string{"synced", "unsynced"} {
		file, err := os.Create(name)
		check(err)
		file.WriteString("data")
		if name == "synced" {
			check(file.Sync())
		}
	}
	folder, err := os.Open(".")
	check(err)
	check(folder.Sync())
	time.Sleep(time.Hour)
}

func changeUser() {
	check(syscall.Setuid(65534))
	fmt.Println(os.Geteuid())
}

func main() {
	map[string]func(){
		"clocks": printClocks, "entropy": printEntropy, "runtime": useRuntime, "serve": serve, "call": call, "save": save,
		"variables": printVariables, "user": changeUser, "child": func() { fmt.Println("child") },
	}[os.Args[1]]()
}
