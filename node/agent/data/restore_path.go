package data

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/image/intake"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
	"github.com/isonomia-mesh/isonomia/snapshotstore/directory"
)

// PathOptions configure RestorePath.
type PathOptions struct {
	Path            string
	Mounted         []string // as in directory.PartOptions
	Replace, DryRun bool     // as in api.RestorePathRequest
}

// Sources returns the other nodes, and the backup remote, from which a snapshot's objects can be read.
func (d *Store) Sources(snap state.Snapshot) []snapshotstore.Source {
	if d.remotes == nil {
		return nil
	}
	return d.remotes.Sources(snap)
}

// RestorePath restores one file or directory of a snapshot into a target's plain files, which may be in use. It fetches only what that path needs.
func (d *Store) RestorePath(ctx context.Context, s *state.State, t Target, snap state.Snapshot, opts PathOptions) (out api.RestoredPath, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer d.Hold()()
	defer d.stages.Lock(string(t.Stage))()
	module, hasFiles := t.Module.(statedir.Locator)
	if !hasFiles || t.Stage.InPlace() {
		return out, PlaceError{errors.New("its files are not complete, so only a restore of all data is possible")}
	}
	live, _, err := module.Locate(ctx, t.Instance, false)
	if err != nil {
		return out, err
	}
	from, facts, err := d.openPartial(ctx, s, t.Stage, snap)
	if err != nil {
		return out, err
	}
	how := directory.PartOptions{Mounted: opts.Mounted, IsPortableID: volumes.IsContainerID,
		Prepare: func(dir, path string) error {
			return statedir.SetMarks(dir, statedir.FactsBelow(facts, path, !t.HostPath.Unprivileged))
		}}
	if t.Instance.HostPath != "" {
		how.IsPortableID, how.HostPath = nil, &directory.InPlace{File: facts[factFile] != "", Unprivileged: t.HostPath.Unprivileged, MapID: renumbering(facts, t.HostPath.Users)}
		if err := t.checkMayWriteHostPath(live.Dir, facts); err != nil {
			return out, err
		}
	}
	root, err := snapshotstore.ParseID(snap.ID)
	if err != nil {
		return out, err
	}
	part, err := from.OpenPart(ctx, root, live.Dir, opts.Path, how)
	if errors.Is(err, directory.ErrObstacle) {
		return out, PlaceError{err}
	} else if err != nil {
		return out, err
	}
	defer part.Close()
	if out, err = checkPart(ctx, from, part, live.Dir, opts.Path); err != nil || opts.DryRun {
		return out, err
	}
	if out.Replaced > 0 && !opts.Replace {
		return out, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: %q exists, and differs from the snapshot", out.FirstReplaced[0]),
			Hint: "Add --yes to replace existing files."}
	}
	if err := t.Stage.Touch(); err != nil {
		return out, err
	}
	for i, c := range part.Changes {
		if err := part.Write(ctx, c); err != nil {
			return out, fmt.Errorf("%d of %d files and directories were restored, and then: %w", i, len(part.Changes), err)
		}
	}
	return out, nil
}

// openPartial returns a reader for single paths of a snapshot, and the snapshot's facts.
func (d *Store) openPartial(ctx context.Context, s *state.State, stage Stage, snap state.Snapshot) (*snapshotstore.Partial, map[string]string, error) {
	onlyFacts := snap
	onlyFacts.ID = ""
	if err := d.Reach(ctx, s, onlyFacts); err != nil {
		return nil, nil, err
	}
	facts, err := d.readFacts(ctx, stage, snap.Facts)
	if err != nil {
		return nil, nil, err
	}
	var keys [][32]byte
	if d.cfg.Keys != nil {
		keys = d.cfg.Keys.All(snap.CustodyKey())
	}
	from, err := d.cfg.Objects.Partial(ctx, d.Sources(snap), keys...)
	return from, facts, err
}

// checkPart counts a part's changes, and refuses them if they do not fit, would damage an SQLite database, or would replace a file that a program goes
// on writing to. A whole directory that is missing may have databases, because they come with their journals.
func checkPart(ctx context.Context, from *snapshotstore.Partial, part *directory.Part, dir, asked string) (out api.RestoredPath, _ error) {
	const sqliteHeader, smallestPage, examples = "SQLite format 3\x00", 512, 10
	writers := sync.OnceValue(intake.Writers)
	for _, c := range slices.Concat(part.Changes, []directory.PartChange{{Path: asked}}) { // a database's own file may be equal while its journal differs
		database := c.Path
		for _, suffix := range journalSuffixes {
			database = strings.TrimSuffix(database, suffix)
		}
		if isDatabase, err := part.BeginsWith(ctx, database, sqliteHeader, smallestPage); err != nil {
			return out, err
		} else if isDatabase {
			return out, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: %q belongs to an SQLite database, which a restore of single files would damage", c.Path),
				Hint: "Restore all data by leaving out --path, or get a copy of the database with isonomia snapshots resolve."}
		}
		if file, err := os.Lstat(filepath.Join(dir, c.Path)); err == nil && c.Replaces && writers()(file) != "" {
			return out, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("nothing was changed: %s has %q open, and what it writes next would be lost", writers()(file), c.Path),
				Hint: "Stop the service that writes to the file, restore the file, and start the service again."}
		}
	}
	for _, c := range part.Changes {
		bytes, err := from.Expect(ctx, c.Entry)
		if err != nil {
			return out, err
		}
		out.Size += int64(bytes)
		if !c.Replaces {
			out.Added += 1 + c.Entry.Dir.Entries
		} else if out.Replaced++; out.Replaced <= examples {
			out.FirstReplaced = append(out.FirstReplaced, c.Path)
		}
	}
	if len(part.Changes) == 0 {
		return out, nil
	}
	return out, disk.RoomForFiles(dir, budget.Amount{Bytes: out.Size, Inodes: int64(out.Added)})
}
