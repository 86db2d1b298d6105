package logship

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/model/logging"
)

const (
	batchBytes    = 64 << 10 // a batch ends at the first end of a line after so many bytes
	maxBatchBytes = 1 << 20  // and here even in the middle of a line
	// lineEndPatience is how long the rest of a line is waited for. A prompt or a progress bar has none.
	lineEndPatience = 5 * time.Second
)

// batch collects records until they form whole lines, so that the position after it is in the middle of none.
type batch struct {
	records []logs.Line
	bytes   int
	isOpen  [2]bool // the last record of stdout, and of stderr, has no end
	began   time.Time
}

func (b *batch) add(l logs.Line) {
	if len(b.records) == 0 {
		b.began = time.Now()
	}
	b.records, b.bytes = append(b.records, l), b.bytes+len(logs.TimeFormat)+len(l.Text)
	switch l.Stream {
	case 'o':
		b.isOpen[0] = l.Cut
	case 'e':
		b.isOpen[1] = l.Cut
	}
}

func (b *batch) hasWholeLines() bool { return b.isOpen == [2]bool{} }

func (b *batch) isFull() bool {
	return b.bytes >= maxBatchBytes || b.bytes >= batchBytes && b.hasWholeLines()
}

func (b *batch) isReady() bool {
	return len(b.records) > 0 && (b.isFull() || b.hasWholeLines() || time.Since(b.began) >= lineEndPatience)
}

// entries returns the lines to send, and how many lines the keeper says that it has dropped.
func (b *batch) entries() (all []logging.Entry, dropped uint64) {
	records := func(yield func(logs.Line, error) bool) {
		for _, l := range b.records {
			if !yield(l, nil) {
				return
			}
		}
	}
	for l := range logs.Whole(records, false) { //nolint:errcheck // records yields no error
		entry := logging.Entry{At: l.Time.Local(), Severity: logging.Stdout, Text: l.Text, Cut: l.Cut}
		switch {
		case l.Stream == 'k':
			lost := linesLostBy(l.Text)
			if lost == 0 {
				continue
			}
			entry.Severity, entry.Text, dropped = logging.Loss, lossPrefix+l.Text, dropped+lost
		case l.Text == "" || l.Text == "\r": // as under Docker; rsyslog would discard the message
			continue
		case l.Stream == 'e':
			entry.Severity = logging.Stderr
		}
		all = append(all, entry)
	}
	return all, dropped
}

// lossPrefix tells the node's notes from the lines of the service.
const lossPrefix = "isonomia: "

// linesLostBy reads the keeper's notes about lines that are not in the log. It returns 0 for its other notes.
func linesLostBy(note string) (lines uint64) {
	var verb string
	if _, err := fmt.Sscanf(note, "%s %d lines", &verb, &lines); err != nil || verb != "dropped" && verb != "lost" {
		return 0
	}
	return lines
}
