// Package migration determines which migrations of a database must run, and whether older programs work with the resulting schema.
//
// Migrations are the SQL files in the directory migrations of a database's package, as golang-migrate, Flyway, goose, dbmate
// and Prisma lay them out. Each runs once, in the order of versions, without its down part, and in a transaction if the
// server supports that. Comments at the beginning of a file override the defaults:
//
//	-- compatible = true      programs for the schema before this file work with the one after it, too
//	-- transaction = false    the file has statements that cannot be in a transaction
package migration

import (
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
	// Suffix ends the names of the files.
	Suffix = ".sql"
	// MaxBytes bounds a file.
	MaxBytes = 64 << 20
	// MaxFiles bounds the number of files.
	MaxFiles = 10_000

	maxHeader = 4096 // bytes in which Read looks for options
	maxReads  = 32   // limit on the entries of Schema.Reads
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
	for line := range strings.Lines(string(text[:min(len(text), maxHeader)])) {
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
			return m, fmt.Errorf("%s:%d: the option %s has the invalid value %q: write true or false", name, number, key, value)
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

// Schema returns the schema that a database has after all migrations, which must be in order.
func Schema(all []Migration) (s state.Schema) {
	for _, m := range all {
		s = after(s, m)
	}
	return s
}

// after returns the schema that a migration makes of s.
func after(s state.Schema, m Migration) state.Schema {
	if m.Compatible {
		s.Reads = slices.Concat(s.Reads[max(0, len(s.Reads)-maxReads+1):], []string{s.ID})
	} else {
		s.Reads = nil
	}
	s.ID, s.Count, s.Last = digestOfTexts(s.ID, "\x00", m.Name, "\x00", m.Digest), s.Count+1, m.Name
	return s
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
