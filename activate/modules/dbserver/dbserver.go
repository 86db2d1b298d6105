// Package dbserver is shared by the modules whose state is a database on a server. It waits for the server, reads the answers of
// its client program, counts rows, and keeps the small files beside a dump.
package dbserver

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	// AskTimeout is for statements that only ask or rename.
	AskTimeout = 30 * time.Second
	// LoadTimeout is for a dump, a load, and the scripts of a package.
	LoadTimeout = 6 * time.Hour

	askAgain  = 200 * time.Millisecond
	maxTables = 1000 // tables whose row counts are facts of their own
)

// Await calls ask until it returns nil. After the time within, it returns the last error.
func Await(ctx context.Context, within time.Duration, ask func() error) error {
	for end := time.Now().Add(within); ; {
		err := ask()
		if err == nil || time.Now().After(end) {
			return err
		}
		if wait.For(ctx, askAgain); ctx.Err() != nil {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// Row is one row of an answer. Queries print each row as a JSON array on one line, so no value can break the format.
type Row []any

// Rows decodes an answer.
func Rows(answer string) ([]Row, error) {
	var rows []Row
	for line := range strings.Lines(answer) {
		if strings.TrimSpace(line) == "" {
			continue
		}
		var row Row
		if err := json.Unmarshal([]byte(line), &row); err != nil {
			return nil, fmt.Errorf("read answer %.100q: %w", line, err)
		}
		rows = append(rows, row)
	}
	return rows, nil
}

// Text returns a field as text; "" if there is none.
func (r Row) Text(i int) string {
	if i >= len(r) {
		return ""
	}
	switch v := r[i].(type) {
	case string:
		return v
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	default:
		return fmt.Sprint(v)
	}
}

// Count returns a field as a whole number.
func (r Row) Count(i int) (int64, error) { return strconv.ParseInt(r.Text(i), 10, 64) }

// Tally counts the rows of each table.
type Tally map[string]int64

// Facts returns `tables`, `rows`, and `rows.TABLE` for the first tables by name, a thousand at most.
func (t Tally) Facts() map[string]string {
	facts, total := map[string]string{"tables": strconv.Itoa(len(t))}, int64(0)
	names := make([]string, 0, len(t))
	for name, n := range t {
		names, total = append(names, name), total+n
	}
	slices.Sort(names)
	for _, name := range names[:min(len(names), maxTables)] {
		facts["rows."+name] = strconv.FormatInt(t[name], 10)
	}
	facts["rows"] = strconv.FormatInt(total, 10)
	return facts
}

const (
	maxList      = 10_000   // entries of a file beside a dump
	maxListBytes = 16 << 20 // of it
)

// ReadList reads a file that WriteList wrote.
func ReadList[T any](path string) ([]T, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxListBytes))
	if err != nil {
		return nil, err
	}
	var all []T
	if err := json.Unmarshal(b, &all); err != nil {
		return nil, fmt.Errorf("read %q: %w", path, err)
	}
	if len(all) > maxList {
		return nil, fmt.Errorf("read %q: %d entries, more than %d", path, len(all), maxList)
	}
	return all, nil
}
