package logship

import (
	"encoding/json"
	"errors"
	"hash/crc32"
	"io"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
)

const (
	progressSuffix   = ".sent"
	maxProgressBytes = 64 << 10
)

// progress is what an agent leaves to its successor about one log.
type progress struct {
	Order   Order         `json:"order"`
	After   logs.Position `json:"after"` // the receiver has the lines up to here
	Sent    uint64        `json:"sent"`
	Dropped uint64        `json:"dropped"`
	// Ended is when the last instance with a receiver went; zero while there is one.
	Ended time.Time `json:"ended,omitzero"`
	// Last is where an instance without a receiver took the log over, or zero. Later lines are not sent.
	Last logs.Position `json:"last,omitempty"`
}

// datedProgress is what fd2b74a5 stored instead of After and Last: the time and checksum of the last sent record, and a time.
type datedProgress struct {
	Position struct {
		Time time.Time `json:"time"`
		Sum  uint32    `json:"sum"`
	} `json:"position"`
	Until time.Time `json:"until"`
}

func (d datedProgress) positionsIn(logPath string) (after, last logs.Position) {
	if !d.Until.IsZero() {
		last = max(logs.Since(logPath, d.Until.Add(time.Millisecond)), 1)
	}
	for l, err := range logs.Tail(logPath, 0, logs.Since(logPath, d.Position.Time)) {
		if err != nil || d.Position.Sum == 0 {
			break
		}
		if crc32.ChecksumIEEE([]byte(l.String()+"\n")) == d.Position.Sum {
			return l.End, last
		}
	}
	return logs.Since(logPath, d.Position.Time.Add(time.Millisecond)), last
}

func loadProgress(path, logPath string) (p progress, ok bool) {
	f, err := os.Open(path)
	if err != nil {
		return p, false
	}
	defer f.Close()
	var stored struct {
		progress
		datedProgress
	}
	err = json.NewDecoder(io.LimitReader(f, maxProgressBytes)).Decode(&stored) // it ignores the rest of an earlier, longer text
	if p = stored.progress; !stored.Position.Time.IsZero() {
		p.After, p.Last = stored.positionsIn(logPath)
	}
	return p, err == nil && p.Order.Logging.Driver.Sends()
}

// save writes over the file in place. That is cheap enough for every batch, and works on a full disk.
func (p progress) save(path string) error {
	text, err := json.Marshal(p)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(append(text, '\n'))
	return errors.Join(err, f.Close())
}

func removeProgress(path string) {
	_ = os.Remove(path) // the next agent would find nothing left to send, and try again
}
