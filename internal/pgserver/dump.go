package pgserver

import (
	"context"
	"fmt"
	"strconv"

	"github.com/isonomia-mesh/isonomia/activate"
)

var _ interface {
	activate.Stateful
	activate.TestLoader
} = (*Module)(nil)

const majorFact = "major"

// Facts returns those of a snapshot of data of a major version. A payload without facts is from elsewhere.
func Facts(major int) map[string]string { return map[string]string{majorFact: strconv.Itoa(major)} }

// Dump returns PGDATA as it is: shut down, crashed, a standby's or damaged. Load recovers it. The snapshots of a
// running server are chains instead.
func (m *Module) Dump(_ context.Context, in activate.Instance, _ string, final bool) (activate.Payload, error) {
	l := Layout(in.StateDir)
	switch there, err := l.HasData(); {
	case err != nil:
		return activate.Payload{}, err
	case !there:
		return activate.Payload{}, &activate.LostError{Service: in.Service, What: "there is no " + l.Data()}
	case final && l.Runs():
		return activate.Payload{}, fmt.Errorf("dump %q: a PostgreSQL server still runs on the data directory", in.Service)
	}
	major, err := l.DataMajor()
	p := activate.Payload{Dir: l.Data(), Facts: Facts(major), Live: !final}
	if err == nil { // a restore keeps damaged data too
		p.Server = fmt.Sprint(Type, " ", major)
	}
	return p, nil
}

// Verify compares the version. Load has already recovered the data.
func (m *Module) Verify(_ context.Context, in activate.Instance, p activate.Payload) error {
	major, err := Layout(in.StateDir).DataMajor()
	if err != nil {
		return err
	}
	return activate.CompareFacts(p.Facts, Facts(major))
}
