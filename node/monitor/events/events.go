// Package events keeps a node's events for people to read: that a service died, that a disk is full, that a node left.
// Nothing depends on events, so they are not synced: a power cut may lose the last few.
//
//	FILE      JSON lines, an event each; at most 1 MiB
//	FILE.1    those before
//
// The audit log has the same lines, but other rules for which it keeps: see audit.go.
package events

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	fileSize = 1 << 20 // bytes
	inMemory = 2000    // events; up to twice as many for a while
)

// Log is the events of one node: the newest in memory, more in two files.
type Log struct {
	path    string
	isAudit bool

	mu       sync.Mutex // guards what follows
	file     *os.File   // nil if it could not be opened again
	isClosed bool
	size     int64
	recent   []api.Event
	wakes    map[chan struct{}]struct{}
}

// Open reads the events of earlier runs. The file is made if there is none.
func Open(path string) (*Log, error) { return read(&Log{path: path}) }

func read(l *Log) (*Log, error) {
	l.wakes = map[chan struct{}]struct{}{}
	for _, p := range []string{l.path + ".1", l.path} {
		b, err := os.ReadFile(p)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("read events: %w", err)
		}
		l.load(b)
	}
	f, err := openForAppending(l.path)
	if err != nil {
		return nil, fmt.Errorf("open events: %w", err)
	}
	st, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	l.file, l.size = f, st.Size()
	l.endTornLine()
	return l, nil
}

func openForAppending(path string) (*os.File, error) {
	return os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
}

// endTornLine ends a line that a crash cut, so that the next event does not become part of it.
func (l *Log) endTornLine() {
	if b, err := os.ReadFile(l.path); err == nil && len(b) > 0 && b[len(b)-1] != '\n' {
		_, _ = l.file.WriteString("\n")
		l.size++
	}
}

// load takes the whole lines of a file; one that a crash cut is passed over.
func (l *Log) load(b []byte) {
	for line := range bytes.Lines(b) {
		var e api.Event
		if json.Unmarshal(line, &e) == nil {
			l.keep(e)
		}
	}
}

func (l *Log) keep(e api.Event) {
	if l.isAudit {
		l.recent = append(withoutEarlierVersion(l.recent, e), e)
		return
	}
	l.recent = append(l.recent, e)
	if len(l.recent) > 2*inMemory {
		l.recent = slices.Clone(l.recent[inMemory:])
	}
}

// Add stores an event and passes it to all followers. Its time must not be before that of the last one.
func (l *Log) Add(e api.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isAudit {
		e = asRepeat(l.recent, e)
	}
	l.keep(e)
	b, err := json.Marshal(e)
	if err == nil && !l.isClosed {
		b = append(b, '\n')
		_, _ = l.file.Write(b) // without space on the disk, or without a file, the event is in memory only
		if l.size += int64(len(b)); l.isAudit && l.size > auditFileSize {
			l.rewrite()
		} else if !l.isAudit && l.size > fileSize {
			l.rotate()
		}
	}
	for c := range l.wakes {
		wait.Wake(c)
	}
}

func (l *Log) rotate() {
	_ = l.file.Close()
	_ = os.Rename(l.path, l.path+".1")
	l.file, _ = openForAppending(l.path)
	l.size = 0
}

// Tail returns the newest n events, and the time of the newest event, to pass to Follow.
func (l *Log) Tail(n int) (events []api.Event, newest time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if k := len(l.recent); k > 0 {
		newest = l.recent[k-1].At
	}
	return slices.Clone(l.recent[max(0, len(l.recent)-n):]), newest
}

// Follow passes on the events after last, as they come, until ctx ends or send fails.
func (l *Log) Follow(ctx context.Context, last time.Time, send func(api.Event) error) {
	wake, stop := l.watch()
	defer stop()
	for ctx.Err() == nil {
		for _, e := range l.after(last) {
			if send(e) != nil {
				return
			}
			last = e.At
		}
		wait.Until(ctx, time.Time{}, wake)
	}
}

// after returns the events later than t.
func (l *Log) after(t time.Time) []api.Event {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := len(l.recent)
	for i > 0 && l.recent[i-1].At.After(t) {
		i--
	}
	return slices.Clone(l.recent[i:])
}

func (l *Log) watch() (<-chan struct{}, func()) {
	c := make(chan struct{}, 1)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.wakes[c] = struct{}{}
	return c, func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.wakes, c)
	}
}

// Close closes the file. Events that are added later are in memory only.
func (l *Log) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	_ = l.file.Close()
	l.isClosed = true
}
