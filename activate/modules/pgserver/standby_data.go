package pgserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// The marker files in PGDATA that determine its Role.
const (
	standbySignalFile   = "standby.signal"
	promotionMarkerFile = "isonomia_promoting"
)

// demotionRecordFile records the Raft epoch and index at which the data last became a replica's.
const demotionRecordFile = "demoted"

// Role reports whether PGDATA is missing, or holds the data of a primary, a replica or an unfinished promotion.
func (l Layout) Role() (engine.Role, error) {
	for _, sign := range []struct {
		file string
		role engine.Role
	}{{promotionMarkerFile, engine.Promoting}, {standbySignalFile, engine.Replica}, {versionFile, engine.Primary}} {
		if _, err := os.Lstat(filepath.Join(l.Data(), sign.file)); !errors.Is(err, fs.ErrNotExist) {
			return sign.role, err
		}
	}
	return engine.NoData, nil
}

// Demote turns a stopped primary's data into a replica's. rule must come from a State in which another node is the primary.
func (s Server) Demote(rule state.CommitRule) error {
	if err := s.recordDemotion(rule); err != nil {
		return err
	}
	return s.convertDataToReplica()
}

func (s Server) recordDemotion(rule state.CommitRule) error {
	if err := s.MakeDirs(); err != nil {
		return err
	}
	return s.WriteConf(demotionRecordFile, fmt.Sprintf(commitRuleHeaderFormat, rule.Epoch, rule.Index))
}

// convertDataToReplica writes standby.signal, and drops the replication slots, which would keep WAL for clients that never connect.
func (s Server) convertDataToReplica() error {
	const slotsDir = "pg_replslot"
	root, err := os.OpenRoot(s.Data())
	if err != nil {
		return err
	}
	defer root.Close()
	slots, err := fs.ReadDir(root.FS(), slotsDir)
	for _, slot := range slots {
		name := filepath.Join(slotsDir, slot.Name())
		err = errors.Join(err, root.Rename(name, name+".tmp")) // PostgreSQL deletes slots named *.tmp when it starts
	}
	if err != nil {
		return err
	}
	return s.WriteData(standbySignalFile, "")
}

func (l Layout) removeDurably(name string) error {
	if err := l.removeDataFiles(name); err != nil {
		return err
	}
	return durable.SyncDir(l.Data())
}

// parseLSN parses a WAL position (LSN) such as 16/B374D848. It returns 0 for invalid text.
func parseLSN(text string) engine.Position {
	high, low, _ := strings.Cut(text, "/")
	h, errHigh := strconv.ParseUint(high, 16, 32)
	l, errLow := strconv.ParseUint(low, 16, 32)
	if errHigh != nil || errLow != nil {
		return 0
	}
	return engine.Position(h<<32 | l)
}

// parseTimelineEndPositions parses a timeline history file, and returns the WAL position at which each earlier timeline ended.
func parseTimelineEndPositions(history string) map[uint32]engine.Position {
	forks := map[uint32]engine.Position{}
	for line := range strings.Lines(history) {
		if f := strings.Fields(line); len(f) >= 2 && parseLSN(f[1]) != 0 {
			if timeline, err := strconv.ParseUint(f[0], 10, 32); err == nil {
				forks[uint32(timeline)] = parseLSN(f[1])
			}
		}
	}
	return forks
}

// newestTimelineAndOldestWAL returns the newest timeline of the WAL segments in PGDATA, and where the oldest segment begins.
func (l Layout) newestTimelineAndOldestWAL() (timeline uint32, oldest engine.Position, err error) {
	entries, err := os.ReadDir(filepath.Join(l.Data(), walDir))
	for _, e := range entries {
		if g, ok := parseWALSegmentName(e.Name()); ok {
			begins := engine.Position(g.number * segmentSize)
			timeline, oldest = max(timeline, g.timeline), min(cmp.Or(oldest, begins), begins)
		}
	}
	return timeline, oldest, err
}

// Checkpoint is the last checkpoint of the data, or the last restartpoint of a standby.
type Checkpoint struct {
	Position engine.Position // where the checkpoint's WAL record begins
	Timeline uint32
	Shutdown bool // the checkpoint is the last record of a cleanly stopped primary
}

func (s Server) readControlData(ctx context.Context) (map[string]string, error) {
	c := s.Command("pg_controldata", "--pgdata="+s.Data())
	if c.Timeout = runner.DefaultTimeout; c.View != nil {
		c.View.Sockets = nil
	}
	out, err := runner.Output(ctx, c)
	fields := map[string]string{}
	for line := range strings.Lines(out) {
		label, value, _ := strings.Cut(line, ":")
		fields[label] = strings.TrimSpace(value)
	}
	return fields, err
}

// LastCheckpoint reads the last checkpoint from PostgreSQL's control file.
func (s Server) LastCheckpoint(ctx context.Context) (Checkpoint, error) {
	fields, err := s.readControlData(ctx)
	if err != nil {
		return Checkpoint{}, err
	}
	timeline, err := strconv.ParseUint(fields["Latest checkpoint's TimeLineID"], 10, 32)
	c := Checkpoint{parseLSN(fields["Latest checkpoint location"]), uint32(timeline), fields["Database cluster state"] == "shut down"}
	if err != nil || c.Position == 0 {
		return Checkpoint{}, fmt.Errorf("PostgreSQL's control file in %s specifies no checkpoint", s.Data())
	}
	return c, nil
}
