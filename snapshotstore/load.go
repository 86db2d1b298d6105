package snapshotstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/snapshotstore/disk"
)

// load reads the indexes of all packs, and completes work that a crash interrupted. It takes no locks, because the
// store is not shared yet.
func (ps *packs) load() error {
	byState := map[string][]uint32{}
	files, err := os.ReadDir(ps.dir)
	if err != nil {
		return err
	}
	for _, f := range files {
		num, state, ok := parsePackName(f.Name())
		if !ok {
			ps.log.Warn("unknown file in the node's store", "name", f.Name())
			continue
		}
		byState[state] = append(byState[state], num)
		ps.lastPack = max(ps.lastPack, num)
	}
	if err := ps.dropTemps(byState[disk.TempSuffix]); err != nil {
		return err
	}
	for _, num := range byState[".pack"] {
		if err := ps.loadSealed(num); err != nil {
			return err
		}
	}
	ps.index.endLoad()
	slices.Sort(byState[".open"])
	for _, num := range byState[".open"] {
		if err := ps.loadOpen(num); err != nil {
			return err
		}
	}
	if err := ps.index.err(); err != nil {
		return err
	}
	return ps.loadAside()
}

func parsePackName(name string) (num uint32, state string, ok bool) {
	state = filepath.Ext(name)
	n, err := strconv.ParseUint(strings.TrimSuffix(name, state), 10, 32)
	ok = err == nil && (state == ".pack" || state == ".open" || state == disk.TempSuffix)
	return uint32(n), state, ok
}

func (ps *packs) dropTemps(nums []uint32) error {
	for _, num := range nums {
		if err := ps.disk.Remove(ps.packPath(num, disk.TempSuffix)); err != nil {
			return err
		}
	}
	return nil
}

// loadSealed adds the objects of a sealed pack. If the index is damaged, it reads every record.
func (ps *packs) loadSealed(num uint32) error {
	f, size, err := openSized(ps.packPath(num, ".pack"))
	if err != nil {
		return err
	}
	defer f.Close()
	p := &pack{num: num, size: size, sealed: true}
	entries, created, err := readIndex(f, size)
	if err != nil {
		ps.log.Error("the index of a pack file in the node's store is unreadable, so the pack file was scanned instead", "pack", num, "error", err)
		entries, _ = scanRecords(f, size, ps.goodRecord)
		p.suspect = true
		created = 0
	}
	p.created = ps.tickOf(created)
	ps.addPack(p, entries, ps.index.load)
	return nil
}

// loadOpen adds the objects of a pack that was not sealed when the process died, and seals it. Nothing after the last
// good record was ever acknowledged.
func (ps *packs) loadOpen(num uint32) error {
	path := ps.packPath(num, ".open")
	f, size, err := openSized(path)
	if err != nil {
		return err
	}
	created, _ := readPackHeader(f) // 0 if the header is damaged, which is harmless
	entries, end := scanRecords(f, size, ps.goodRecord)
	f.Close()
	p := &pack{num: num, created: ps.tickOf(created), size: end}
	if len(entries) == 0 {
		return ps.disk.Remove(path)
	}
	ps.addPack(p, entries, ps.index.set)
	return ps.resumeSeal(&openPack{pack: p, path: path, at: end, entries: entries})
}

// resumeSeal seals a pack that was found open. If that fails, as on a full disk, the pack stays as it is until the next
// Open.
func (ps *packs) resumeSeal(o *openPack) error {
	f, err := ps.disk.Reopen(o.path)
	if err != nil {
		return err
	}
	o.f = f
	err = f.Truncate(o.at)
	if err == nil {
		_, err = f.WriteAt(appendPackHeader(nil, uint64(o.created)), 0)
	}
	if err == nil {
		o.synced = o.at
		err = ps.seal(o)
	}
	if err != nil {
		f.Close()
		ps.log.Warn("cannot finish an incomplete pack file in the node's store; the next start of the agent tries again", "pack", o.num, "error", err)
	}
	return nil
}

func openSized(path string) (*os.File, int64, error) {
	f, err := openPackFile(path)
	if err != nil {
		return nil, 0, err
	}
	info, err := f.Stat()
	if err != nil {
		f.Close()
		return nil, 0, fmt.Errorf("stat pack: %w", err)
	}
	return f, info.Size(), nil
}

// isGood reports whether the copy of an object at l is intact.
func (ps *packs) isGood(id ID, l loc) bool {
	stored, err := readAt(ps.pathLocked(l.pack), id, l, nil)
	return err == nil && ps.goodRecord(id, stored)
}

func (ps *packs) goodRecord(id ID, stored []byte) bool {
	_, err := ps.verify(id, stored, nil)
	if errors.Is(err, ErrNoKey) { // its checksum is right, and the key may come later
		return true
	}
	if err != nil {
		ps.log.Warn("a damaged object in a pack file of the node's store is ignored", "object", id.String(), "error", err)
	}
	return err == nil
}

// tickOf returns the time of a pack as a tick. A time in the future counts as now.
func (ps *packs) tickOf(created uint64) uint32 {
	return uint32(min(created, uint64(ps.clock.tick())))
}

// addPack adds a pack with its objects. Of two copies in one pack the later counts: the other was found to be damaged.
func (ps *packs) addPack(p *pack, entries []packEntry, add func(indexed)) {
	ps.files[p.num] = p
	for _, e := range byOffset(entries) {
		add(e.in(p.num, p.created))
	}
}

// loadAside removes the copies from the index that were found damaged earlier. It deletes the aside file if a good copy
// exists and the damaged pack is gone. It also deletes the file if the same pack has a later, good copy.
func (ps *packs) loadAside() error {
	files, err := os.ReadDir(ps.asideDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, f := range files {
		num, id, ok := parseAside(f.Name())
		l, here := ps.index.lookup(id)
		if !ok || here && (ps.files[num] == nil || l.pack == num && ps.isGood(id, l)) {
			if err := ps.disk.Remove(filepath.Join(ps.asideDir, f.Name())); err != nil {
				return err
			}
			continue
		}
		ps.lastPack = max(ps.lastPack, num) // so that no new pack reuses the number
		ps.aside[id] = struct{}{}
		if here && l.pack == num {
			ps.index.remove(id)
		}
	}
	return nil
}
