package runner

import (
	"fmt"
	"os"
	"sync"
)

// Self as the Program of a Command runs this binary again, so that Isonomia's own code can run as the state's owner.
// Args are the name of the work and its arguments: see Work.
const Self = "isonomia-work"

// Work does a piece of work if this process was started for it, and ends the process then. Packages call it from an
// init function. So every program that could ask for the work can also do it, even a test.
func Work(name string, work func(args []string) error) {
	if len(os.Args) < 2 || os.Args[0] != Self || os.Args[1] != name {
		return
	}
	if err := work(os.Args[2:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// self is the path of this program. After an upgrade the new release is there, which does the same work.
var self = sync.OnceValues(os.Executable)
