package logship

import (
	"encoding/json"
	"errors"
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
	Order    Order         `json:"order"`
	Position logs.Position `json:"position"`
	Sent     uint64        `json:"sent"`
	Dropped  uint64        `json:"dropped"`
	// Ended is when the last instance with a receiver went; zero while there is one.
	Ended time.Time `json:"ended,omitzero"`
	// Until is when an instance without a receiver took the log over. Later lines are not sent.
	Until time.Time `json:"until,omitzero"`
}

func loadProgress(path string) (p progress, ok bool) {
	f, err := os.Open(path)
	if err != nil {
		return p, false
	}
	defer f.Close()
	err = json.NewDecoder(io.LimitReader(f, maxProgressBytes)).Decode(&p) // it ignores the rest of an earlier, longer text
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
