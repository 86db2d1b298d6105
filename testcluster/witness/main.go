// Witness measures scheduling latency, which shows how reliable timings on this machine are. It sleeps repeatedly and records how
// late it wakes. For each line on its standard input it prints the worst delay since the previous line, in microseconds.
package main

import (
	"bufio"
	"fmt"
	"os"
	"runtime"
	"sync/atomic"
	"time"
)

const tick = 5 * time.Millisecond

func main() {
	var worst atomic.Int64
	go func() {
		runtime.LockOSThread()
		for {
			start := time.Now()
			time.Sleep(tick)
			late := int64(time.Since(start) - tick)
			if late > worst.Load() {
				worst.Store(late)
			}
		}
	}()
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		fmt.Println(worst.Swap(0) / int64(time.Microsecond))
	}
}
