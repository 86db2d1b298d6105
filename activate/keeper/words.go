package keeper

import (
	"os"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
)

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
