package pgserver

import (
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

func TestCheckTellsHungFromBusy_Long(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	r.in.Settings = map[string]string{"max_connections": "4", "superuser_reserved_connections": "1"}
	r.in.Commits.Blocked = true // no commit is acknowledged
	r.must(r.start(), r.Check(ctx, r.in))
	brief := r.in
	brief.Spec.Health = &activate.Health{Timeout: 2 * time.Second}
	// A slow machine may fail a brief check too, so these await the verdict.
	says := func(want string) {
		t.Helper()
		var err error
		if !wait.Retry(ctx, time.Minute, time.Millisecond, func() bool { err = r.Check(ctx, brief); return (err == nil) == (want == "") }) || want != "" {
			r.refused(err, want)
		}
	}
	held, err := r.layout().Connect(ctx)
	r.must(err)
	defer held.Close()

	var crowd []*pglocal.Conn
	for c, err := r.layout().Connect(ctx); !pglocal.IsBusy(err); c, err = r.layout().Connect(ctx) {
		r.must(err)
		crowd = append(crowd, c)
	}
	r.must(r.Check(ctx, r.in))
	for _, c := range crowd {
		c.Close()
	}
	r.await("SELECT count(*) = 2 FROM pg_stat_activity WHERE backend_type = 'client backend'")

	r.must(held.Exec(ctx, "BEGIN; LOCK pg_authid"))
	says("")
	r.must(held.Exec(ctx, "ROLLBACK"))

	pid, _ := r.layout().postmasterStatus()
	if pid == 0 {
		t.Fatal("no postmaster")
	}
	r.must(syscall.Kill(pid, syscall.SIGSTOP))
	says("no answer within")
	r.must(syscall.Kill(pid, syscall.SIGCONT), r.Check(ctx, r.in))

	r.must(syscall.Kill(pid, syscall.SIGTERM)) // it waits for the open session, and admits no other
	says("shutting down")
}
