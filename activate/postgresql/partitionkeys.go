package postgresql

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"strings"
)

// Before version 18, a partitioned table takes no foreign key that is NOT VALID. But it adopts the valid keys of its
// partitions unchecked. So if rows violate a key, the owner adds it to each partition, the administrator flags those as
// valid, and the owner tries again.

var (
	partitionedKey    = regexp.MustCompile(`^ALTER TABLE (\S+\.\S+)\n    (ADD CONSTRAINT (\S+) FOREIGN KEY [^;]*);\n$`)
	constraintComment = regexp.MustCompile(`^COMMENT ON CONSTRAINT `)
)

// secondTry has the statements of the last two steps.
type secondTry struct{ flags, keys strings.Builder }

// Any failure but a violation comes again at the second try.
const firstTry = `DO $$ DECLARE part pg_catalog.regclass; BEGIN BEGIN EXECUTE %s; EXCEPTION WHEN foreign_key_violation THEN
	FOR part IN SELECT relid FROM pg_catalog.pg_partition_tree(pg_catalog.to_regclass(%s)) WHERE isleaf LOOP
		EXECUTE pg_catalog.format('ALTER TABLE %%s %%s NOT VALID', part, %s);
	END LOOP; END; EXCEPTION WHEN OTHERS THEN NULL; END $$;
`

// mendPartitionedKey returns what takes the place of such a key, or of a comment that may be on one.
func (m *mender) mendPartitionedKey(s dumpStatement) (text string, mended bool) {
	if m.again.keys.Len() > 0 && constraintComment.MatchString(s.bare) {
		m.again.keys.WriteString(m.salvaged(s, m.execute(s.text)))
		return "", true
	}
	f := s.find(partitionedKey)
	if f == nil || unchecked.MatchString(s.bare) {
		return "", false
	}
	fmt.Fprintf(&m.again.flags, markValid, "SELECT relid FROM pg_partition_tree(to_regclass("+m.text(f[1])+"))", m.text(f[3]))
	m.again.keys.WriteString(m.salvaged(s, unless("duplicate_object", "EXECUTE "+m.text(s.text))))
	return fmt.Sprintf(firstTry, m.text(s.text), m.text(f[1]), m.text(f[2])), true
}

// finish takes the last two steps. asOwner runs statements as those of the first step were run.
func (t *secondTry) finish(ctx context.Context, admin server, database string, asOwner func(io.Reader) error) error {
	if t.keys.Len() == 0 {
		return nil
	}
	defer func() { *t = secondTry{} }()
	if err := admin.administer(ctx, database, t.flags.String()); err != nil {
		return err
	}
	return asOwner(strings.NewReader(t.keys.String()))
}
