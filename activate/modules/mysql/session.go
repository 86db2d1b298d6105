package mysql

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// session is a client process that keeps its transaction and locks between queries. A failed statement ends it: its methods then return zero values,
// and err has the reason.
type session struct {
	database          string
	isMariaDB         bool     // true for MariaDB, which has compound statements, and can try a lock without waiting
	lockWaiterSession *session // a second session that waits for locks on MySQL; see lockMetadataOnMySQL
	err               error

	in    io.WriteCloser
	out   *bufio.Reader
	mark  string // a random line that marks the end of a query's output
	wait  func() error
	close func()
}

const maxAnswerBytes = 64 << 20

// readSessionSQL overrides the server's settings that would change what a session sees or prints.
const readSessionSQL = `SET SESSION sql_mode = '', time_zone = '+00:00', autocommit = 1, sql_quote_show_create = 1, sql_big_selects = 1,
	sql_select_limit = 18446744073709551615, wait_timeout = 86400, net_write_timeout = 86400, character_set_results = binary;
SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ;
`

// connect opens a session in a database. It waits for each lock for at most lockWait seconds.
func (s server) connect(ctx context.Context, database string, lockWait int) (*session, error) {
	stdin, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	out, stdout, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	c := s.client(database, "--raw", "--skip-column-names", "--quick", "--unbuffered", "--skip-reconnect")
	c.Stdin, c.Stdout = stdin, stdout
	ctx, cancel := context.WithCancel(ctx)
	wait, err := runner.Start(ctx, c)
	stdout.Close()
	stdin.Close()
	if err != nil {
		cancel()
		return nil, errors.Join(err, in.Close(), out.Close())
	}
	q := &session{database: database, in: in, out: bufio.NewReader(out), mark: rand.Text()}
	q.wait = sync.OnceValue(func() error { in.Close(); out.Close(); return wait() })
	q.close = func() { _ = q.wait(); cancel() }
	q.isMariaDB = q.queryText(fmt.Sprintf("%sSET SESSION lock_wait_timeout = %d;\nSELECT 0 /*M! + 1 */;", readSessionSQL, lockWait)) == "1"
	if q.err != nil {
		q.close()
		return nil, q.err
	}
	return q, nil
}

// fail records err, unless the session has failed already.
func (q *session) fail(err error) { q.err = cmp.Or(q.err, err) }

// runScripts runs scripts, and returns the output of those that succeeded.
func (q *session) runScripts(scripts ...string) (answers []string) {
	if q.err != nil || len(scripts) == 0 {
		return nil
	}
	end := "\nSELECT '" + q.mark + "';\n"
	// The write error is ignored, because a failed write shows up as a missing answer below.
	go func() { _, _ = io.WriteString(q.in, strings.Join(scripts, end)+end) }()
	var b strings.Builder
	for size := 0; len(answers) < len(scripts); {
		line, err := q.out.ReadSlice('\n')
		switch size += len(line); {
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			q.fail(cmp.Or(q.wait(), errors.New("the MySQL client exited before it had answered")))
			return answers
		case size > maxAnswerBytes:
			q.fail(fmt.Errorf("the database's schema definitions have more than %d bytes", maxAnswerBytes))
			return answers
		case string(line) == q.mark+"\n":
			answers = append(answers, strings.TrimSuffix(b.String(), "\n"))
			b.Reset()
		default:
			b.Write(line)
		}
	}
	return answers
}

func (q *session) queryText(script string) string { return strings.Join(q.runScripts(script), "") }

func (q *session) queryRows(script string) []dbserver.Row {
	rows, err := dbserver.Rows(q.queryText(script))
	q.fail(err)
	return rows
}

// runFinalScript runs a script after which the session ends, and returns its output.
func (q *session) runFinalScript(script string) io.Reader {
	go func() {
		_, _ = io.WriteString(q.in, script)
		q.in.Close()
	}()
	return q.out
}

// compoundStatementSQL returns a script that has MariaDB run body as one compound statement.
func compoundStatementSQL(body string) string {
	return "DELIMITER //\nBEGIN NOT ATOMIC " + body + " END//\nDELIMITER ;\n"
}

// splitShowCreateResult splits the result of SHOW CREATE after the object's name. before and after count the fields around the statement, which alone may contain
// tabs.
func (q *session) splitShowCreateResult(answer, name string, before, after int) []string {
	f := strings.Split(answer, "\t")
	f = f[min(len(f), 1+strings.Count(name, "\t")):]
	if len(f) <= before+after || !strings.HasPrefix(f[before], "CREATE ") {
		q.fail(fmt.Errorf("unexpected answer to SHOW CREATE for %q: %.100q", name, answer))
		return make([]string, before+1+after)
	}
	end := len(f) - after
	f[before] = strings.Join(f[before:end], "\t")
	return append(f[:before+1], f[end:]...)
}
