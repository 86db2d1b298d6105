package notify

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/user"
	"strconv"

	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// runCommand runs the receiver's program. Text that services wrote is passed only on stdin, where no shell can expand it.
func (t Target) runCommand(ctx context.Context, n api.Notification) error {
	as, err := CommandUser(t.User, t.AllowRoot)
	if err != nil {
		return err
	}
	payload, err := json.Marshal(n)
	if err != nil {
		return err
	}
	err = runner.Run(ctx, runner.Command{Program: t.Command[0], Args: t.Command[1:], User: as, Stdin: bytes.NewReader(append(payload, '\n')),
		Env: []string{"ISONOMIA_ALERT_ID=" + n.ID, "ISONOMIA_ALERT_STATUS=" + n.Status, "ISONOMIA_ALERT_TITLE=" + n.Title, "ISONOMIA_ALERT_SECRET=" + t.Secret}})
	if failed, ok := errors.AsType[*runner.Error](err); ok && ctx.Err() == nil {
		return &Error{Reason: "the command failed: " + failed.Err.Error(), Stderr: t.redactSecrets(failed.Stderr)}
	}
	return err
}

// CommandUser resolves the Unix user for a hook or command; the default is nobody. As for services, root and the agent's group (which may use the
// agent's socket) require allowRoot from the node's own configuration.
func CommandUser(name string, allowRoot bool) (*runner.User, error) {
	if name == "" {
		return runner.Nobody(), nil
	}
	u, err := user.Lookup(name)
	switch {
	case err != nil:
		return nil, fmt.Errorf("this node has no user %.40q", name)
	case os.Geteuid() != 0 && u.Uid != strconv.Itoa(os.Geteuid()):
		return nil, fmt.Errorf("an agent that is not root cannot run a command as %s", name)
	case os.Geteuid() == 0 && !allowRoot && (u.Uid == "0" || u.Gid == "0" || u.Gid == strconv.Itoa(os.Getegid())):
		return nil, fmt.Errorf("user %s has the same user id or group as the agent: choose another user (or run isonomia node allow --allow-root on all managers)", name)
	}
	return runner.LookupUser(name), nil
}
