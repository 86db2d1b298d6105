package accesslog

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"
)

// MaxRead is the maximum number of entries that Read returns.
const MaxRead = 10_000

// Query selects log entries. An empty field matches all entries.
type Query struct {
	System    string
	Host      string // matches an entry's Host or Site
	Service   string
	MinStatus int
	Since     time.Time // select only requests that ended at this time or later
	After     Cursor    // only entries written after the Read that returned this cursor
	Limit     int       // return only this many of the newest entries
	// SlowerThan is compared with Entry.Wait, so a long upload, download or WebSocket does not count as slow.
	SlowerThan time.Duration
}

// Cursor is a position in the log: the segment number in the high bits, and the byte offset in the low bits.
type Cursor int64

const cursorOffsetBits = 24

// Read returns the newest entries that match q, in the order in which their requests ended, and a cursor for the end of the log.
func Read(dir string, q Query) (entries []Entry, end Cursor, err error) {
	numbers, err := listSegments(dir)
	if err != nil {
		return nil, 0, fmt.Errorf("read the access log: %w", err)
	}
	if q.Limit <= 0 || q.Limit > MaxRead {
		q.Limit = MaxRead
	}
	end = q.After
	for _, n := range slices.Backward(numbers) {
		start := Cursor(n) << cursorOffsetBits
		from := max(start, q.After)
		lines, written, err := readSegmentLines(dir, n, int64(from-start))
		if errors.Is(err, fs.ErrNotExist) { // a writer has just deleted this old segment
			break
		} else if err != nil {
			return nil, 0, fmt.Errorf("read the access log: %w", err)
		}
		end = max(end, from+Cursor(len(lines)))
		if written.Add(time.Second).Before(q.Since) { // one second of slack, because file timestamps are coarse
			break
		}
		if entries = q.appendMatchingEntries(entries, lines); len(entries) == q.Limit || q.After >= start {
			break
		}
	}
	slices.Reverse(entries)
	return entries, end, nil
}

// readSegmentLines returns the complete lines of a segment from offset onwards, and the segment's modification time.
func readSegmentLines(dir string, n int, offset int64) ([]byte, time.Time, error) {
	f, err := os.OpenInRoot(dir, segmentPath("", n)) // follows no symlink out of dir, because the reader has more privileges than the writer
	if err != nil {
		return nil, time.Time{}, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, time.Time{}, err
	}
	data := make([]byte, max(0, min(info.Size(), 1<<cursorOffsetBits-1)-offset))
	if _, err := f.ReadAt(data, offset); err != nil && err != io.EOF {
		return nil, time.Time{}, err
	}
	return data[:bytes.LastIndexByte(data, '\n')+1], info.ModTime(), nil
}

// appendMatchingEntries appends the entries in lines that match q, newest first. It skips lines that a crash or a full disk has truncated.
func (q Query) appendMatchingEntries(entries []Entry, lines []byte) []Entry {
	system, host, service := []byte(q.System), []byte(q.Host), []byte(q.Service)
	for len(lines) > 0 && len(entries) < q.Limit {
		start := bytes.LastIndexByte(lines[:len(lines)-1], '\n') + 1
		line := lines[start:]
		lines = lines[:start]
		if !bytes.Contains(line, system) || !bytes.Contains(line, host) || !bytes.Contains(line, service) { // this substring test is far cheaper than parsing the JSON
			continue
		}
		var e Entry
		if json.Unmarshal(line, &e) == nil && q.matches(e) {
			entries = append(entries, e)
		}
	}
	return entries
}

func (q Query) matches(e Entry) bool {
	if q.SlowerThan > 0 && e.Wait <= q.SlowerThan {
		return false
	}
	return (q.System == "" || q.System == e.System) && (q.Host == "" || q.Host == e.Host || q.Host == e.Site) &&
		(q.Service == "" || q.Service == e.Service) && e.Status >= q.MinStatus && !e.Time.Add(e.Duration).Before(q.Since)
}
