package repository

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/zeebo/blake3"

	"github.com/isonomia-mesh/isonomia/snapshotstore/backup/remote"
)

const (
	formatVersion = 1

	backupsDir  = "backups/"
	depositsDir = "deposits/"
	indexDir    = "index/"
	keysDir     = "keys/"
	locksDir    = "locks/"
	marksDir    = "marks/"
	packsDir    = "packs/"
	versionDir  = "version/"

	timeLayout     = "20060102T150405Z"
	backupIDDigits = 16
)

// digest is the first half of an object's BLAKE3 hash.
type digest [16]byte

func digestOf(data []byte) digest {
	sum := blake3.Sum256(data)
	return digest(sum[:])
}

func (d digest) String() string           { return hex.EncodeToString(d[:]) }
func (d digest) compare(other digest) int { return bytes.Compare(d[:], other[:]) }

// parseDigest parses a hexadecimal digest, and returns the zero digest if the text is invalid.
func parseDigest(text string) (d digest) {
	if raw, err := hex.DecodeString(text); err == nil && len(raw) == len(d) {
		d = digest(raw)
	}
	return d
}

func packName(d digest) string { return packsDir + d.String() }

func formatVersionObjectName(repository string) string {
	return fmt.Sprintf("%s%d-%s", versionDir, formatVersion, repository)
}

// packExclusionReason says why new backups must not use a pack.
type packExclusionReason string

const (
	reasonPackUnused  packExclusionReason = "unused"
	reasonPackDamaged packExclusionReason = "damaged"
)

// unusablePackMarker is a marker object that flags a pack file as unused or damaged. All its fields are encoded in its name, so a listing shows them.
type unusablePackMarker struct {
	pack   digest
	time   time.Time
	reason packExclusionReason
}

func (m unusablePackMarker) objectName() string {
	return fmt.Sprintf("%s%s-%s-%s", marksDir, m.pack, m.time.UTC().Format(timeLayout), m.reason)
}

// indexRef identifies an index file. Its generation is higher than that of each index that it replaces.
type indexRef struct {
	generation uint32
	digest     digest
}

func (x indexRef) objectName() string {
	return fmt.Sprintf("%s%010d-%s", indexDir, x.generation, x.digest)
}

type remoteListing struct {
	versions    map[string][]uint32 // format versions, by repository id
	keys        []string
	receipts    []string
	backups     []BackupRef // sorted with the newest backup first
	indexes     []indexRef  // sorted with the newest index first
	inventories []inventoryFileRef
	packs       map[digest]int64
	marks       map[digest][]unusablePackMarker
	written     map[string]time.Time // upload times of backups, indexes and inventories, by name
	objects     int
	bytes       int64
}

func listRemote(ctx context.Context, rem remote.Store, prefix string) (*remoteListing, error) {
	objects, err := rem.List(ctx, prefix)
	if err != nil {
		return nil, err
	}
	return parseListing(objects), nil
}

func parseListing(objects []remote.Object) *remoteListing {
	l := &remoteListing{versions: map[string][]uint32{}, packs: map[digest]int64{}, marks: map[digest][]unusablePackMarker{}, written: map[string]time.Time{}}
	for _, o := range objects {
		l.addListedObject(o)
		l.objects++
		l.bytes += o.Size
	}
	slices.SortFunc(l.backups, compareNewestFirst)
	slices.SortStableFunc(l.indexes, func(a, b indexRef) int { return cmp.Compare(b.generation, a.generation) })
	return l
}

// addListedObject records an object only if its parsed name formats back to the same text. Other objects belong to somebody else, and are ignored.
func (l *remoteListing) addListedObject(o remote.Object) {
	dir, base := path.Split(o.Name)
	var fields [3]string
	copy(fields[:], strings.Split(base, "-"))
	number, _ := strconv.ParseUint(fields[0], 10, 32)
	first, second := parseDigest(fields[0]), parseDigest(fields[1])
	switch dir {
	case packsDir:
		if packName(first) == o.Name {
			l.packs[first] = o.Size
		}
	case marksDir:
		at, _ := time.Parse(timeLayout, fields[1])
		if m := (unusablePackMarker{first, at, packExclusionReason(fields[2])}); m.objectName() == o.Name {
			l.marks[first] = append(l.marks[first], m)
		}
	case backupsDir:
		if ref, ok := parseBackupName(o.Name); ok {
			l.backups, l.written[o.Name] = append(l.backups, ref), o.Modified
		}
	case indexDir:
		if x := (indexRef{uint32(number), second}); x.objectName() == o.Name {
			l.indexes, l.written[o.Name] = append(l.indexes, x), o.Modified
		}
	case depositsDir:
		if x := (inventoryFileRef{second, uint32(number), parseDigest(fields[2])}); x.objectName() == o.Name {
			l.inventories = append(l.inventories, x)
			l.written[o.Name] = o.Modified
		}
	case keysDir:
		if base == first.String()+"-"+second.String() {
			l.keys = append(l.keys, o.Name)
		}
	case locksDir:
		if base == first.String() {
			l.receipts = append(l.receipts, o.Name)
		}
	case versionDir:
		if base == fmt.Sprintf("%d-%s", number, second) {
			l.versions[fields[1]] = append(l.versions[fields[1]], uint32(number))
		}
	}
}

func parseBackupName(name string) (BackupRef, bool) {
	var fields [3]string
	copy(fields[:], strings.Split(strings.TrimPrefix(name, backupsDir), "-"))
	sequence, _ := strconv.ParseUint(fields[0], 10, 32)
	at, _ := time.Parse(timeLayout, fields[1])
	id, _ := hex.DecodeString(fields[2])
	ref := BackupRef{ID: hex.EncodeToString(id), Sequence: uint32(sequence), Time: at}
	return ref, len(ref.ID) == backupIDDigits && ref.objectName() == name
}

// belongsToRepository reports whether the remote has the repository's version object. A newer format version is an error only for writers.
func (l *remoteListing) belongsToRepository(repository string, readOnly bool) (bool, error) {
	versions := l.versions[repository]
	switch known := slices.Contains(versions, formatVersion); {
	case len(l.versions) == 0:
		return false, nil
	case len(versions) == 0:
		return false, ErrForeign
	case known && (readOnly || slices.Max(versions) == formatVersion):
		return true, nil
	}
	return false, fmt.Errorf("the remote has format %d: %w", slices.Max(versions), ErrFormat)
}

func (l *remoteListing) hasPack(d digest) bool {
	_, ok := l.packs[d]
	return ok
}

func (l *remoteListing) hasUnusablePackMarker(d digest, reason packExclusionReason) bool {
	return slices.ContainsFunc(l.marks[d], func(m unusablePackMarker) bool { return m.reason == reason })
}

// saturatingIncrement returns n+1 without wrapping around, because others may have put any number into names on the remote.
func saturatingIncrement(n uint32) uint32 { return max(n, n+1) }
