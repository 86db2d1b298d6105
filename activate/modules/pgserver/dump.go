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

const majorVersionMetadataKey = "major"

// Facts returns the snapshot metadata for data of a major version. A snapshot without such metadata was imported from elsewhere.
func Facts(major int) map[string]string {
	return map[string]string{majorVersionMetadataKey: strconv.Itoa(major)}
}

// Dump returns PGDATA unchanged, even if it is crashed, damaged or a standby's; Load recovers it. A running server is snapshotted as a WAL chain.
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
	if err == nil { // an unreadable version is no error, because damaged data is also saved before a restore
		p.Server = fmt.Sprint(Type, " ", major)
	}
	return p, nil
}

// Verify checks only that the major version matches the snapshot's, because Load has already recovered the data.
func (m *Module) Verify(_ context.Context, in activate.Instance, p activate.Payload) error {
	major, err := Layout(in.StateDir).DataMajor()
	if err != nil {
		return err
	}
	return activate.CompareFacts(p.Facts, Facts(major))
}
