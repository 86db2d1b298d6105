package pgserver

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/modules/postgresql"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestOwnSessionsIgnoreTimeouts_Long has limits that no session could meet.
//
//soak:versions
func TestOwnSessionsIgnoreTimeouts_Long(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	programs, err := FindPrograms(ctx, testkit.Programs(), 0)
	r.must(err)
	r.in.Settings = map[string]string{"postgresqlPrograms": programs.Bin, "default_transaction_read_only": "on", "default_transaction_isolation": "serializable",
		"statement_timeout": "1", "lock_timeout": "1", "idle_in_transaction_session_timeout": "1", "wal_sender_timeout": "1"}
	for name, since := range map[string]int{"idle_session_timeout": 14, "transaction_timeout": 17} {
		if programs.Major >= since {
			r.in.Settings[name] = "1"
		}
	}
	r.must(r.start())
	for _, name := range pglocal.Timeouts(programs.Major) {
		r.want("postgres", "SHOW "+name, "0")
	}
	m := postgresql.New(t.TempDir())
	in := r.database(m)
	r.must(m.Stop(ctx, in))
	p, err := m.Dump(ctx, in, t.TempDir(), true)
	p.Arrives = true // else Load sees that nothing has changed
	r.must(err, m.Load(ctx, in, p))

	other := r.other("b")
	other.in.Settings = r.in.Settings
	other.must(other.copyFrom(r, Standby.Clone), other.start())
	other.exec("CHECKPOINT")
	r.exec("CREATE TABLE public.diverged ()")
	r.must(r.Stop(ctx, r.in), r.copyFrom(other, Standby.Rewind))
}
