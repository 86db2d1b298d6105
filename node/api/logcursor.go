package api

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxCursorLogs bounds what a node can make its reader remember.
const maxCursorLogs = 100_000

// LogCursor remembers how far each log has been read. The zero value has read nothing. It is not safe for concurrent use.
type LogCursor struct {
	positions map[logKey]uint64
	// newest stands in for the positions on a node that is not upgraded yet, and sends none.
	newest map[logKey]time.Time
}

// logKey names a log. Without a service it stands for all further logs of the node, which are newer than the cursor.
type logKey struct {
	node, service string
	index         int
}

func (l LogLine) key() logKey { return logKey{l.Node, l.Service, l.Index} }

// IsMark reports whether the line has no text, and only says up to which Position a log has been sent.
func (l LogLine) IsMark() bool { return l.Stream == "" && l.Gap == "" }

// PositionIn returns how far the log of a line has been read, if the cursor knows that.
func (c *LogCursor) PositionIn(l LogLine) (position uint64, isKnown bool) {
	if position, isKnown = c.positions[l.key()]; !isKnown {
		_, isKnown = c.positions[logKey{node: l.Node}]
	}
	return position, isKnown
}

// IsEmpty reports whether the cursor has no position.
func (c *LogCursor) IsEmpty() bool { return len(c.positions) == 0 }

// NewestOf returns the time of the newest line without a position that a node has sent.
func (c *LogCursor) NewestOf(node string) (newest time.Time) {
	for key, at := range c.newest {
		if key.node == node && at.After(newest) {
			newest = at
		}
	}
	return newest
}

// Clone returns a copy of the cursor.
func (c *LogCursor) Clone() *LogCursor {
	return &LogCursor{maps.Clone(c.positions), maps.Clone(c.newest)}
}

// Of returns a copy of the cursor that has only the logs of one node.
func (c *LogCursor) Of(node string) *LogCursor {
	part := c.Clone()
	maps.DeleteFunc(part.positions, func(key logKey, _ uint64) bool { return key.node != node })
	maps.DeleteFunc(part.newest, func(key logKey, _ time.Time) bool { return key.node != node })
	return part
}

// Track returns the function that moves the cursor past each line of one answer. It returns false for a line of an earlier answer.
func (c *LogCursor) Track() func(LogLine) (isNew bool) {
	if c.positions == nil {
		c.positions, c.newest = map[logKey]uint64{}, map[logKey]time.Time{}
	}
	earlier := maps.Clone(c.newest)
	return func(l LogLine) bool {
		key := l.key()
		if l.Gap != "" || len(c.positions)+len(c.newest) >= maxCursorLogs {
			return true
		}
		isNew := l.IsMark() || earlier[key].IsZero() || l.At.After(earlier[key])
		switch {
		case l.IsMark():
			c.positions[key] = l.Position
		case l.Position != 0:
			if c.positions[key] = l.Position; isNew { // the node is upgraded, and has reached the lines that are new
				delete(earlier, key)
				delete(c.newest, key)
			}
		case l.At.After(c.newest[key]):
			c.newest[key] = l.At
		}
		return isNew
	}
}

// logCursorParam is NODE/SERVICE/INDEX/POSITION for each log.
const logCursorParam = "from"

// AddTo adds the positions to the parameters of GET /v1/logs, and asks for marks.
func (c *LogCursor) AddTo(params url.Values) {
	params.Set("marks", "1")
	for _, key := range slices.SortedFunc(maps.Keys(c.positions), func(a, b logKey) int {
		return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.service, b.service), a.index-b.index)
	}) {
		params.Add(logCursorParam, fmt.Sprintf("%s/%s/%d/%d", key.node, key.service, key.index, c.positions[key]))
	}
}

// ParseLogCursor reverses AddTo.
func ParseLogCursor(params url.Values) (*LogCursor, error) {
	c := &LogCursor{}
	pass := c.Track()
	for _, text := range params[logCursorParam] {
		parts := append(strings.SplitN(text, "/", 4), "", "", "")
		index, badIndex := strconv.Atoi(parts[2])
		position, badPosition := strconv.ParseUint(parts[3], 10, 64)
		if badIndex != nil || badPosition != nil {
			return nil, &Error{Code: CodeUsage, Message: fmt.Sprintf("%s: %.100q is not a position in a log", logCursorParam, text), Hint: "Write NODE/SERVICE/INDEX/POSITION, with the values of a line."}
		}
		pass(LogLine{Node: parts[0], Service: parts[1], Index: index, Position: position})
	}
	return c, nil
}
