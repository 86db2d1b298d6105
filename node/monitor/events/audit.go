package events

import (
	"bytes"
	"cmp"
	"encoding/json"
	"net"
	"os"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Every user can add to the audit log, so it cannot simply drop its oldest entries: a flood of requests would erase the record of everything else.
// It has three shares instead. A full share drops entries of the user who has the most in it, and among those, of the most frequent operation.

type auditShare int

const (
	shareChanges  auditShare = iota // changes, and access to data and secrets
	shareOthers                     // requests that changed nothing
	shareRefusals                   // requests without the necessary right
)

// bytesOfShare says how much of each share is kept when the file is rewritten.
var bytesOfShare = [...]int{shareChanges: 1536 << 10, shareOthers: 256 << 10, shareRefusals: 256 << 10}

const (
	auditFileSize = 3 << 20 // the file is rewritten when it has more bytes
	// A request is a repeat if an equal one is among the last foldDepth entries, and at most foldGap old.
	foldDepth = 200
	foldGap   = 10 * time.Minute
)

// OpenAudit is like Open, for the audit log. It also reads FILE.1, in which earlier releases kept their older entries.
func OpenAudit(path string) (*Log, error) {
	durable.Sweep(path)
	l, err := read(&Log{path: path, isAudit: true})
	if err != nil {
		return nil, err
	}
	type identity struct {
		at      int64
		message string
	}
	seen := map[identity]bool{} // both files have the older entries if a crash interrupted the first rewrite
	l.recent = slices.DeleteFunc(l.recent, func(e api.Event) (again bool) {
		id := identity{e.At.UnixNano(), e.Message}
		again, seen[id] = seen[id], true
		return again
	})
	return l, nil
}

// asRepeat returns e as the new version of an equal recent entry, if there is one. Only entries with a Count are ever folded.
func asRepeat(log []api.Event, e api.Event) api.Event {
	if e.Count == 0 {
		return e
	}
	for _, x := range slices.Backward(log[max(0, len(log)-foldDepth):]) {
		if e.At.Sub(x.At) > foldGap {
			break
		}
		if x.Count > 0 && requestOf(x) == requestOf(e) {
			e.Count, e.First = x.Count+1, x.First
			break
		}
	}
	return e
}

// requestOf returns what is equal in the entries of a repeated request.
func requestOf(e api.Event) [6]string {
	host, _, _ := net.SplitHostPort(e.From)
	return [...]string{e.By, host, e.System, e.Service, e.Message, e.Summary}
}

// withoutEarlierVersion removes the entry that e replaces.
func withoutEarlierVersion(log []api.Event, e api.Event) []api.Event {
	if e.First.IsZero() {
		return log
	}
	for i := len(log) - 1; i >= 0 && !log[i].At.Before(e.First); i-- {
		if e.Replaces(log[i]) {
			return slices.Delete(log, i, i+1)
		}
	}
	return log
}

// rewrite replaces the files with one that has the entries which fit their shares. If that fails, it is tried again after another MiB.
func (l *Log) rewrite() {
	var text bytes.Buffer
	l.recent = withinShares(l.recent)
	for _, e := range l.recent {
		_ = json.NewEncoder(&text).Encode(e) // cannot fail, because the entry was encoded before
	}
	if l.size = int64(text.Len()); durable.WriteFile(l.path, text.Bytes(), 0o600) == nil {
		_ = os.Remove(l.path + ".1")
	}
	_ = l.file.Close() // also after an error, which may have come after the file was replaced
	l.file, _ = openForAppending(l.path)
}

// pile is a set of entries with their size in bytes. It is either divided into parts, or lists the entries' positions, oldest first.
type pile struct {
	bytes   int
	parts   map[string]*pile
	entries []int
}

func (p *pile) add(position, size int, path ...string) {
	if p.bytes += size; len(path) == 0 {
		p.entries = append(p.entries, position)
		return
	}
	if p.parts == nil {
		p.parts = map[string]*pile{}
	}
	p.parts[path[0]] = cmp.Or(p.parts[path[0]], &pile{})
	p.parts[path[0]].add(position, size, path[1:]...)
}

// drop removes the oldest entry of the largest part, and returns its position.
func (p *pile) drop(sizes []int) (position int) {
	largest := &pile{}
	for _, part := range p.parts {
		if part.bytes > largest.bytes {
			largest = part
		}
	}
	if p.parts == nil {
		position, p.entries = p.entries[0], p.entries[1:]
	} else {
		position = largest.drop(sizes)
	}
	p.bytes -= sizes[position]
	return position
}

// withinShares returns the entries that are left when each share is cut to its size.
func withinShares(log []api.Event) (kept []api.Event) {
	var shares [len(bytesOfShare)]pile
	sizes := make([]int, len(log))
	for i, e := range log {
		line, _ := json.Marshal(e) // cannot fail, as above
		sizes[i] = len(line) + 1
		shares[shareOf(e)].add(i, sizes[i], cmp.Or(e.Owner, e.By), e.Operation)
	}
	dropped := map[int]bool{}
	for share := range shares {
		for shares[share].bytes > bytesOfShare[share] {
			dropped[shares[share].drop(sizes)] = true
		}
	}
	for i, e := range log {
		if !dropped[i] {
			kept = append(kept, e)
		}
	}
	return kept
}

func shareOf(e api.Event) auditShare {
	switch {
	case e.WithOutcome().Outcome == api.AuditRefused:
		return shareRefusals
	case e.Count > 0:
		return shareOthers
	}
	return shareChanges
}
