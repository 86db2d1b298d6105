package keeper

import (
	"os"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
)

// PipeToLog returns pipes for stdout and stderr that lead to the log at path, within the limits of the keeper in dir. It is for output that
// does not pass the keeper. done closes the pipes, and waits until the log is written.
func PipeToLog(dir, path string) (pipes [2]*os.File, done func(), err error) {
	l := newLogFile(path)
	if a, err := readLogLimits(dir); err == nil { // otherwise the keeper has warned
		l.allow(a)
	}
	o := newOutput(l)
	for i := range pipes {
		if pipes[i], err = o.pipe(i, nil); err != nil {
			closeAll(append(pipes[:], o.ends[:]...))
			return pipes, nil, err
		}
	}
	o.pump()
	return pipes, func() {
		closeAll(pipes[:])
		o.drain(drainPatience)
		o.finish(drainPatience)
		l.close()
	}, nil
}

// AppendLog appends the output of a module's helper program to the log of a service that has no process under the keeper.
func AppendLog(dir, name string, said string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	l := newLogFile(logs.Path(dir, name))
	defer l.close()
	for line := range strings.Lines(said) {
		for line = strings.TrimRight(line, "\r\n"); line != ""; {
			n := min(len(line), logs.MaxLine)
			l.append(time.Now(), 'o', n < len(line), []byte(line[:n]))
			line = line[n:]
		}
	}
	return nil
}
