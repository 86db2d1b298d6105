// Package migration determines which migrations of a database must run, and whether older programs work with the resulting schema.
//
// Migrations are the *.sql files in the directory migrations of a database's package. Each runs once, in name order,
// and in a transaction if the server supports that. Comments at the beginning of a file override the defaults:
//
//	-- compatible = true      programs for the schema before this file work with the one after it, too
//	-- transaction = false    the file has statements that cannot be in a transaction
package migration

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// Dir is the directory of a package that has the files.
	Dir = "migrations"
	// Suffix ends the names of the files. Others are left alone.
	Suffix = ".sql"
	// MaxBytes bounds a file.
	MaxBytes = 64 << 20
	// MaxFiles bounds the number of files.
	MaxFiles = 10_000

	maxReads = 32 // limit on the entries of Schema.Reads
)

// Migration is one file.
type Migration struct {
	Name       string `json:"name"`
	Digest     string `json:"digest"`          // of its text
	Compatible bool   `json:"compatible"`      // programs for the schema before it work with the one after it
	Alone      bool   `json:"alone,omitempty"` // it cannot run in a transaction
}

// Read returns the Migration for a file: its digest, and the options in its leading comments.
func Read(name string, text []byte) (Migration, error) {
	sum := sha256.Sum256(text)
	m := Migration{Name: name, Digest: hex.EncodeToString(sum[:8])}
	number := 0
	for line := range strings.Lines(string(text[:min(len(text), 4096)])) {
		number++
		line = strings.TrimSpace(line)
		comment, ok := strings.CutPrefix(line, "--")
		if !ok && line != "" {
			break
		}
		key, value, ok := strings.Cut(comment, "=")
		key, value = strings.TrimSpace(key), strings.TrimSpace(value)
		if !ok || key != "compatible" && key != "transaction" {
			continue
		}
		if value != "true" && value != "false" {
			return m, fmt.Errorf("%s:%d: %s is %q: write true or false", name, number, key, value)
		}
		switch key {
		case "compatible":
			m.Compatible = value == "true"
		case "transaction":
			m.Alone = value == "false"
		}
	}
	return m, nil
}

// Schema returns the schema that a database has after all migrations, which must be in name order.
func Schema(all []Migration) state.Schema {
	var s state.Schema
	reads := []string{""}
	for _, m := range all {
		sum := sha256.Sum256([]byte(s.ID + "\x00" + m.Name + "\x00" + m.Digest))
		s.ID, s.Count, s.Last = hex.EncodeToString(sum[:8]), s.Count+1, m.Name
		if !m.Compatible {
			reads = nil
		}
		reads = append(reads, s.ID)
	}
	if s.Count > 0 {
		reads = reads[:len(reads)-1] // itself
		s.Reads = reads[max(0, len(reads)-maxReads):]
	}
	return s
}

// First returns the digest of the files that make a new database; "" if there are none.
func First(files map[string][]byte) string {
	if len(files) == 0 {
		return ""
	}
	h := sha256.New()
	for _, name := range state.SortedKeys(files) {
		fmt.Fprintf(h, "%q %d\n%s", name, len(files[name]), files[name])
	}
	return hex.EncodeToString(h.Sum(nil)[:8])
}

// Step is the relation between the schema of a database and that of a package.
type Step string

// Steps.
const (
	None    Step = ""        // nothing has to be done
	Forward Step = "forward" // migrations run
	Back    Step = "back"    // the package was made for an earlier schema, and does not work with this one
)

// Between returns the step from the schema that a database has to that of a package.
func Between(now, wanted state.Schema) Step {
	switch {
	case now.ID == wanted.ID || slices.Contains(now.Reads, wanted.ID):
		return None
	case wanted.Count < now.Count:
		return Back
	}
	return Forward
}

// Done is a migration that a database has recorded as run.
type Done struct {
	Name       string
	Digest     string
	Compatible bool
	Finished   bool   // false: it was begun, and had no transaction
	Error      string // why it was not finished, where that is known
}

// Pending returns the migrations of a package that a database has not run yet. It returns an error if the package
// cannot work with the database.
func Pending(done []Done, all []Migration) ([]Migration, error) {
	had := map[string]Done{}
	for _, d := range done {
		i := slices.IndexFunc(all, func(m Migration) bool { return m.Name == d.Name })
		switch {
		case !d.Finished:
			return nil, fmt.Errorf("migration %s did not come to its end, and had no transaction: %s; isonomia restore SERVICE brings back the state that was saved before it", d.Name, cmp.Or(d.Error, "it was interrupted"))
		case i < 0 && !d.Compatible:
			return nil, fmt.Errorf("the database had migration %s, which this version does not know; deploy one that does, or restore the state from before it", d.Name)
		case i >= 0 && all[i].Digest != d.Digest:
			return nil, fmt.Errorf("migration %s has already run, and was changed since; put it back as it was, and write the change into a new file", d.Name)
		}
		had[d.Name] = d
	}
	var todo []Migration
	for _, m := range all {
		if _, ok := had[m.Name]; !ok {
			todo = append(todo, m)
		}
	}
	return todo, nil
}
