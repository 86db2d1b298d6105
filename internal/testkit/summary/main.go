// Command summary reads the events of go test -json from its standard input, and prints how the tests went.
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	times := flag.Bool("times", false, "also list the slowest tests and the heaviest clusters")
	flag.Parse()
	results, err := readResults(os.Stdin)
	if err != nil {
		fmt.Fprintln(os.Stderr, "summary:", err)
		os.Exit(2)
	}
	if *times {
		printTimes(os.Stdout, results)
	}
	printSummary(os.Stdout, results)
}
