package pgserver

import (
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
)

const (
	segmentSize    = 16 << 20
	segmentsPerLog = 1 << 32 / segmentSize
	walDir         = engine.WALDir
)

// walSegment identifies one 16 MiB file of PostgreSQL's write-ahead log.
type walSegment struct {
	timeline uint32
	number   uint64
}

func (g walSegment) String() string {
	return fmt.Sprintf("%08X%08X%08X", g.timeline, g.number/segmentsPerLog, g.number%segmentsPerLog)
}

func (g walSegment) historyFile() string { return fmt.Sprintf("%08X.history", g.timeline) }

func parseWALSegmentName(name string) (g walSegment, ok bool) {
	var high, low uint64
	_, err := fmt.Sscanf(name, "%8X%8X%8X", &g.timeline, &high, &low)
	g.number = high*segmentsPerLog + low
	return g, err == nil && g.String() == name
}

// parseTimelineHistory parses a timeline history file. It returns, for each earlier timeline, the segment in which the next timeline begins.
func parseTimelineHistory(text string) (ends []walSegment, err error) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		var timeline, high, low uint32
		if _, err := fmt.Sscanf(line, "%d %X/%X", &timeline, &high, &low); err != nil {
			return nil, fmt.Errorf("a PostgreSQL timeline history file has the invalid line %.80q: %w", line, err)
		}
		ends = append(ends, walSegment{timeline, uint64(high)*segmentsPerLog + uint64(low)/segmentSize})
	}
	return ends, nil
}

// segmentsToExtendChain returns the WAL segments that extend a chain (a base backup with its WAL) up to end, whose timeline has the given history.
// first was the chain's last segment right after its base backup, and last is its last segment now. A promoted replica may have branched off before
// last, because it can lack WAL that no commit waited for.
func segmentsToExtendChain(first, last, end walSegment, history []walSegment, has func(walSegment) bool) (needed []walSegment, err error) {
	next, related := last.number+1, last.timeline == end.timeline
	for _, left := range history {
		if left.timeline == last.timeline {
			next, related = min(next, left.number), true
		}
	}
	if !related || next <= first.number || next > end.number {
		return nil, fmt.Errorf("%w: WAL segment %s does not continue the history of segment %s", engine.ErrGap, end, last)
	}
	for ; next <= end.number; next++ {
		for len(history) > 0 && history[0].number <= next {
			history = history[1:]
		}
		g := walSegment{end.timeline, next}
		if len(history) > 0 {
			g.timeline = history[0].timeline
		}
		if !has(g) {
			return nil, fmt.Errorf("%w: WAL segment %s is not among the segments that PostgreSQL has archived on this node (in the spool directory)", engine.ErrGap, g)
		}
		needed = append(needed, g)
	}
	return needed, nil
}
