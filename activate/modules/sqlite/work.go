package sqlite

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// The agent never opens a database itself. A service can write any bytes into its database, and SQLite, translated from
// C, is not memory-safe. So a child process opens it, as the database's owner.
func init() { runner.Work(workName, work) }

const (
	workName    = "sqlite"
	longTimeout = 6 * time.Hour
)

// ask runs work in a child process that sees view and may write to dir. It returns the facts.
func ask(ctx context.Context, dir string, owner *statedir.Owner, view runner.View, args ...string) (facts map[string]string, err error) {
	return askFor[map[string]string](ctx, dir, owner, view, args...)
}

func askFor[T any](ctx context.Context, dir string, owner *statedir.Owner, view runner.View, args ...string) (facts T, err error) {
	view.Write = append(view.Write, dir)
	out, err := runner.Output(ctx, runner.Command{Program: runner.Self, Args: append([]string{workName}, args...), User: owner.User(), View: &view, Timeout: longTimeout})
	if err != nil {
		return facts, err
	}
	if err := json.Unmarshal([]byte(out), &facts); err != nil {
		return facts, fmt.Errorf("read facts: %w", err)
	}
	return facts, nil
}

// work is the other end of ask: `fill PATH PACKAGE`, `migrate PATH PACKAGE SCHEMA`,
// `copy FROM TO NAME...`, `vacuum FROM TO` or `examine PATH MODE`.
func work(args []string) (err error) {
	ctx, facts := context.Background(), any(struct{}{}) // the agent ends this process
	switch args[0] {
	case "fill":
		err = create(ctx, args[1], func(db *database) error { return db.fill(ctx, args[2]) })
	case "copy":
		facts, err = copyAllDatabases(ctx, args[1], args[2], args[3:])
	case "migrate":
		err = migrate(ctx, args[1], args[2], args[3])
	case "vacuum":
		err = vacuum(ctx, args[1], args[2])
	case "examine":
		facts, err = examine(ctx, args[1], args[2])
	default:
		err = fmt.Errorf("internal error: the installed isonomia binary does not support the requested SQLite operation %q", args[0])
	}
	if err != nil {
		return err
	}
	return json.NewEncoder(os.Stdout).Encode(facts)
}
