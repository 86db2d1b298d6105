//go:build linux

package testcluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
)

// serverOn is a node's primary or replica of the service postgres. Its faults leave the node alone.
type serverOn struct {
	*Node
	system string
}

// path returns one in its state directory.
func (s serverOn) path(name string) string {
	return filepath.Join(s.DataDir(), "state", s.system, "postgres@postgresql", name)
}

// connect opens the database db through the private socket, so the answers do not depend on Isonomia's routes.
func (s serverOn) connect(ctx context.Context) (*pglocal.Conn, error) {
	dir, err := os.Open(s.path("run")) // its path is too long for a socket
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return pglocal.Connect(ctx, fmt.Sprint("/proc/self/fd/", dir.Fd()), "db")
}

func (s serverOn) ask(query string, args ...any) ([][]string, error) {
	ctx, cancel := context.WithTimeout(s.c.t.Context(), failoverTimeout)
	defer cancel()
	conn, err := s.connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", s.Name, err)
	}
	defer conn.Close()
	return conn.Query(ctx, query, args...)
}

func (s serverOn) signal(name string) {
	text, err := os.ReadFile(s.path("live/postmaster.pid"))
	succeeded(s.c.t, err)
	pid, _, _ := strings.Cut(string(text), "\n")
	succeeded(s.c.t, s.Exec(s.c.t.Context(), "/bin/sh", "-c", "kill -"+name+" "+pid).Failure())
}

// hang lets the open sessions go on, and no new one begin.
func (s serverOn) hang() { s.signal("STOP") }

// damage crashes the server so that it never starts again.
func (s serverOn) damage() {
	s.wipe("global/pg_control", 0)
	s.signal("QUIT")
}

// wipe fills a file with zeros, from an offset on.
func (s serverOn) wipe(name string, from int64) {
	path := s.path("live/" + name)
	file, err := os.Stat(path)
	succeeded(s.c.t, err)
	succeeded(s.c.t, os.Truncate(path, from), os.Truncate(path, file.Size()))
}

// markWAL returns what takes all later WAL from the disk, once the machine is off.
func (s serverOn) markWAL() (forget func()) {
	rows, err := s.ask("SELECT * FROM pg_walfile_name_offset(pg_current_wal_flush_lsn())")
	succeeded(s.c.t, err)
	offset, err := strconv.ParseInt(rows[0][1], 10, 64)
	succeeded(s.c.t, err)
	return func() {
		files, err := os.ReadDir(s.path("live/pg_wal"))
		succeeded(s.c.t, err)
		for _, f := range files {
			if marked := rows[0][0]; f.Name() == marked {
				s.wipe("pg_wal/"+marked, offset)
			} else if len(f.Name()) == len(marked) && f.Name() > marked {
				s.wipe("pg_wal/"+f.Name(), 0)
			}
		}
	}
}
