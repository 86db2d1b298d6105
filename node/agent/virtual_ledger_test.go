package agent

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// writes are the sorted names of files in the state of db. Each write makes one.
type writes []string

const writePrefix = "write-"

func (w writes) without(other writes) writes {
	return slices.DeleteFunc(slices.Clone(w), func(name string) bool {
		_, found := slices.BinarySearch(other, name)
		return found
	})
}

// ledger is the site's client, with its own record. It reads disks and stores, and does not believe State about what they hold.
type ledger struct {
	site         *site
	count        int
	acknowledged writes            // each must have a copy
	served       writes            // what the service must have
	returns      []writes          // what it may go back to, once each, because a restore or a take-over has said so
	routed       map[route]bool    // programs that clients reach: they have been active
	contents     map[string]writes // by id of a snapshot
}

type route struct {
	instance string
	claim    uint64
}

func newLedger(s *site) ledger {
	return ledger{site: s, routed: map[route]bool{}, contents: map[string]writes{}}
}

func (m *machine) place() statedir.Place { return statedir.Place(paths(m.dir).state("default", "db")) }

// checkHolder fails if two programs could write. It returns the machine on which one takes the client's writes, or nil.
func (g *ledger) checkHolder() (serving *machine) {
	var holders []string
	for _, m := range g.site.machines {
		for _, st := range m.keeper.list() {
			if _, err := os.Stat(m.place().Live()); err != nil || st.State != keeper.Running {
				continue
			}
			holders = append(holders, st.ID)
			r := route{st.spec.Instance, claimOf(st.attempt())}
			if g.site.state().Instances.At(r.instance).Phase == state.Active {
				g.routed[r] = true
			}
			if g.routed[r] && !time.Now().Before(st.pausedUntil) {
				serving = m
			}
		}
	}
	if len(holders) > 1 {
		g.site.t.Fatalf("two holders: %v", holders)
	}
	return serving
}

// write checks what the service has, and adds to it. It does nothing while the service is away.
func (g *ledger) write() {
	m := g.checkHolder()
	if m == nil {
		return
	}
	has := g.onDisk(m)
	if !slices.Equal(has, g.served) {
		i := slices.IndexFunc(g.returns, func(to writes) bool { return slices.Equal(to, has) })
		if i < 0 {
			g.site.t.Fatalf("unannounced, the service on %s has lost %v and gained %v", m, g.served.without(has), has.without(g.served))
		}
		g.returns = slices.Delete(g.returns, i, i+1)
	}
	g.count++
	name := fmt.Sprintf("%s%04d", writePrefix, g.count)
	succeeds(g.site.t, os.WriteFile(filepath.Join(m.place().Live(), name), []byte(name), 0o600))
	g.site.note("      %s: acknowledges %s", m, name)
	g.acknowledged = append(g.acknowledged, name)
	g.served = slices.Concat(has, writes{name})
}

// mayReturnTo announces that the service goes back to a snapshot.
func (g *ledger) mayReturnTo(snap state.Snapshot) { g.returns = append(g.returns, g.inSnapshot(snap)) }

func (g *ledger) noteDecision(cmd state.Command) {
	if c, ok := cmd.(state.TakeOver); ok {
		g.mayReturnTo(g.site.state().Snapshots.At(state.SnapshotKey(c.System, c.Service, c.Container, c.Snapshot)))
	}
}

// checkCopies fails if a write is neither in a machine's directory nor in a snapshot that a person could restore.
func (g *ledger) checkCopies() {
	missing := g.acknowledged
	for _, m := range g.site.machines {
		missing = missing.without(g.onDisk(m))
	}
	for _, snap := range g.site.state().Snapshots.All() {
		if len(missing) > 0 {
			missing = missing.without(g.inSnapshot(snap))
		}
	}
	if len(missing) > 0 {
		g.site.t.Fatalf("the last copy is gone of %v", missing)
	}
}

func (g *ledger) onDisk(m *machine) (all writes) {
	dir, _, err := m.place().Find()
	succeeds(g.site.t, err)
	if dir == "" {
		return nil
	}
	entries, err := os.ReadDir(dir)
	succeeds(g.site.t, err)
	for _, e := range entries {
		all = append(all, e.Name())
	}
	return all
}

// inSnapshot returns nothing unless one of the snapshot's holders has it whole.
func (g *ledger) inSnapshot(snap state.Snapshot) writes {
	id, err := snapshotstore.ParseID(snap.ID)
	succeeds(g.site.t, err)
	for _, holder := range snap.Holders {
		store := g.site.machine(holder).store
		if whole, err := store.HasTree(g.site.t.Context(), id); err != nil || !whole {
			continue
		}
		if g.contents[snap.ID] == nil {
			g.contents[snap.ID] = g.inTree(store, id)
		}
		return g.contents[snap.ID]
	}
	return nil
}

func (g *ledger) inTree(store *snapshotstore.Store, id snapshotstore.ID) (all writes) {
	var archive bytes.Buffer
	succeeds(g.site.t, store.ExportTar(g.site.t.Context(), id, &archive))
	for files := tar.NewReader(&archive); ; {
		file, err := files.Next()
		if errors.Is(err, io.EOF) {
			return all
		}
		succeeds(g.site.t, err)
		if name := filepath.Base(file.Name); strings.HasPrefix(name, writePrefix) {
			all = append(all, name)
		}
	}
}
