package postgresql

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
)

// A load computes materialized views, indexes and constraints from the rows. That can fail although the source works:
// a foreign server is away, or a damaged index has let duplicates in. See activate.Payload.Omit.

var (
	refreshes = regexp.MustCompile(`^REFRESH MATERIALIZED VIEW ([^;]+);`)
	// constraining matches the beginning of indexes, constraints, and the statements that need one.
	constraining = regexp.MustCompile(`^((CREATE (UNIQUE )?|ALTER )INDEX \S+|COMMENT ON (INDEX|CONSTRAINT) \S+|` +
		`ALTER (TABLE|MATERIALIZED VIEW) (ONLY )?\S+\s+(ADD CONSTRAINT|CLUSTER ON|REPLICA IDENTITY USING INDEX) [^\s;]+)`)
)

const (
	omissionMark = "isonomia omits "
	maxOmissions = 100
	maxOmission  = 500 // bytes
)

// optional returns a statement that runs others, and only reports their failure, unless that is the machine's.
func (m *mender) optional(what, statements string) string {
	return fmt.Sprintf(`DO $$ BEGIN EXECUTE %s; EXCEPTION WHEN insufficient_resources OR operator_intervention OR transaction_rollback OR io_error THEN RAISE;
	WHEN OTHERS THEN RAISE INFO '%s%% (%%)', %s, SQLERRM; END $$;
`, m.text(statements), omissionMark, m.text(strings.Join(strings.Fields(what), " ")))
}

// salvaged returns text, which stands for s, in a form that a salvage may go without.
func (m *mender) salvaged(s dumpStatement, text string) string {
	if m.salvage {
		if f := s.find(constraining); f != nil {
			return m.optional(f[0], text)
		}
	}
	return text
}

// omissions collects the reports of optional from the stderr of psql.
type omissions struct {
	all  []string
	line []byte
}

func (o *omissions) Write(b []byte) (int, error) {
	for piece := range bytes.Lines(b) {
		o.line = append(o.line, piece[:min(len(piece), maxOmission-len(o.line))]...)
		if piece[len(piece)-1] != '\n' {
			break
		}
		if _, what, ok := strings.Cut(string(o.line), omissionMark); ok && len(o.all) < maxOmissions {
			o.all = append(o.all, strings.ToValidUTF8(strings.TrimSpace(what), "?"))
		}
		o.line = o.line[:0]
	}
	return len(b), nil
}
