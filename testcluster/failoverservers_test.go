//go:build linux

package testcluster

import (
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// Faults of a server whose node lives.

func (r *failoverRound) signalServer(signal string) {
	text, err := os.ReadFile(r.serverPath(r.primary, "live/postmaster.pid"))
	succeeded(r.t, err)
	pid, _, _ := strings.Cut(string(text), "\n")
	succeeded(r.t, r.primary.Exec(r.t.Context(), "/bin/sh", "-c", "kill -"+signal+" "+pid).Failure())
}

// wipe fills a file of the primary with zeros, from an offset on.
func (r *failoverRound) wipe(name string, from int64) {
	path := r.serverPath(r.primary, "live/"+name)
	file, err := os.Stat(path)
	succeeded(r.t, err)
	succeeded(r.t, os.Truncate(path, from), os.Truncate(path, file.Size()))
}

// loseWAL cuts the primary's power, and takes WAL with acknowledged commits from its disk.
func (r *failoverRound) loseWAL() {
	rows, err := r.ask(r.primary, "SELECT * FROM pg_walfile_name_offset(pg_current_wal_flush_lsn())")
	succeeded(r.t, err)
	offset, err := strconv.ParseInt(rows[0][1], 10, 64)
	succeeded(r.t, err)
	r.awaitWrites(r.c.Nodes()...)
	r.primary.PowerOff()
	r.wipe("pg_wal/"+rows[0][0], offset)
	r.primary.PowerOn()
}

// outliveServer waits for another primary. Where an earlier round has left only suspects, it does what the problem advises.
func (r *failoverRound) outliveServer() {
	r.t.Helper()
	Await(r.t, "another primary", failoverTimeout, func() error {
		all, err := r.replicas[0].API().Overview(r.t.Context(), true)
		if slices.ContainsFunc(all.Problems, func(p api.Problem) bool {
			return p.Code == "primary_failing" && strings.Contains(p.Message, "has just failed") && p.Hint == "isonomia promote postgres"
		}) {
			r.story = append(r.story, "promoted by hand")
			return r.replicas[0].CLI(r.t.Context(), "promote", "postgres", "--yes").Failure()
		}
		s, statusErr := r.replicas[0].Status()
		if !slices.ContainsFunc(s.Instances, func(in Instance) bool { return in.Role == api.RolePrimary && in.Node != r.primary.Name }) {
			return errors.Join(err, statusErr, errors.New("there is none"))
		}
		return nil
	})
	r.survive()
}

func (r *failoverRound) promote() {
	to := r.draw(r.except(r.primary))[0]
	succeeded(r.t, to.CLI(r.t.Context(), "promote", "db", "--to", to.Name, "--yes").Failure())
	if r.awaitSync(); r.primary != to {
		r.t.Fatalf("the primary is on %s, not on %s", r.primary.Name, to.Name)
	}
}
