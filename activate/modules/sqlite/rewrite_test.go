package sqlite

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

func TestVacuumLeavesNoOldValue(t *testing.T) {
	t.Parallel()
	old, fresh := filepath.Join(t.TempDir(), "old"), filepath.Join(t.TempDir(), "new")
	db, err := open(t.Context(), old, "rwc")
	testkit.Check(t, err)
	_, err = db.conn.ExecContext(t.Context(), `PRAGMA journal_mode = WAL;
CREATE TABLE users (mail); INSERT INTO users VALUES (zeroblob(9000) || 'rawvalue'), ('kept');
CREATE VIRTUAL TABLE "a""b" USING fts5(word); INSERT INTO "a""b" VALUES ('rawvalue');
DELETE FROM users WHERE rowid = 1; UPDATE "a""b" SET word = 'nobody'`)
	testkit.Check(t, err)
	testkit.Check(t, db.close())
	testkit.Check(t, vacuum(t.Context(), old, fresh))
	content, err := os.ReadFile(fresh)
	if err != nil || bytes.Contains(content, []byte("rawvalue")) || !bytes.Contains(content, []byte("kept")) || !bytes.Contains(content, []byte("nobody")) {
		t.Errorf("the new file has an old value, or lacks a present one: %v", err)
	}
}
