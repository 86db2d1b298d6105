// Package programs finds out whether this machine has the programs that services require.
package programs

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/ospackage"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// LackError says that the machine does not have what a service requires.
type LackError struct {
	Requirement types.Requirement
	Why         string
}

func (e *LackError) Error() string {
	return fmt.Sprintf("the service requires %s: %s", e.Requirement, e.Why)
}

// askWithin is how long a program may take to tell its version.
const askWithin = 5 * time.Second

// questions are the arguments that make programs print their version.
var questions = []string{"--version", "-version", "version", "-v"}

// nobody is the user that programs run as when they are asked for their version.
const nobody = 65534

// Check returns a *LackError if the required program is missing or has the wrong version.
func Check(ctx context.Context, r types.Requirement) error {
	path, err := runner.Find(r.Program)
	if err != nil {
		why := "there is no such program in " + runner.Path
		if name := ospackage.Of(r.Program); name != ospackage.Unknown {
			why += "; install the package " + name
		}
		return &LackError{r, why}
	}
	if r.Operator == "" {
		return nil
	}
	version := ""
	for _, question := range questions {
		if version = ask(ctx, path, question); version != "" {
			break
		}
	}
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case version == "":
		return &LackError{r, path + " does not report its version"}
	case !r.Accepts(version):
		return &LackError{r, "the version of " + path + " is " + version}
	}
	return nil
}

func ask(ctx context.Context, path, question string) string {
	var said, complained bytes.Buffer // some tell it on stderr
	c := runner.Command{Program: path, Args: []string{question}, Timeout: askWithin, Stdout: &said, Stderr: &complained}
	if os.Geteuid() == 0 {
		c.User = &runner.User{UID: nobody, GID: nobody}
	}
	if err := runner.Run(ctx, c); err != nil {
		return ""
	}
	return cmp.Or(types.FindVersion(said.String()), types.FindVersion(complained.String()))
}
