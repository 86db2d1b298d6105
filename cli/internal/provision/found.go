package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/cli/login"
	"github.com/isonomia-mesh/isonomia/internal/doctor"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// found creates the cluster on m, logs in, and brings the recovery key here, as far as each is not done yet.
func (a *adding) found(ctx context.Context, m *machine) error {
	a.notes.Founder = m.survey.machine
	if err := a.remember(); err != nil {
		return err
	}
	if err := a.setUp(ctx, m); err != nil {
		return err
	}
	if a.Client == nil {
		invitation, err := m.call(Request{Op: OpInvite, Person: a.opts.Person})
		if err != nil {
			return err
		}
		address := m.facts.Address
		if doctor.Survey(ctx, doctor.Stranger, nil, []string{address})[0].PresentedID != m.facts.NodeID {
			address = m.outside(ctx)
		}
		l, err := login.Contexts(a.Dir).Enter(ctx, a.Context, a.opts.Person, address, invitation.Secret)
		if err != nil {
			return err
		}
		a.Client, a.Login = l.Client(), l
		a.report.Login, a.report.Switched = a.opts.Person, l.Switched()
	}
	if err := a.askCluster(ctx); err != nil {
		return err
	}
	if err := a.fetchKey(ctx, m); err != nil {
		return err
	}
	a.notes.Founder = ""
	a.notes.Closed = slices.DeleteFunc(a.notes.Closed, func(id string) bool { return id == a.cluster.id })
	return a.remember()
}

const keyFileHint = "give a new file in a directory that exists: --recovery-key-file FILE"

// checkKeyFile finds out before a cluster is created whether its key can be stored.
func (a *adding) checkKeyFile() error {
	if a.opts.KeyFile == "" || a.cluster.id != "" {
		return nil
	}
	f, err := os.OpenFile(a.opts.KeyFile, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return usagef(keyFileHint, "the recovery key could not be stored: %v", err)
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// fetchKey removes the key from the node only when the cluster has accepted what the file here holds.
func (a *adding) fetchKey(ctx context.Context, m *machine) error {
	reply, err := m.call(Request{Op: OpReadKey})
	if err != nil || reply.Secret == "" {
		return err
	}
	file := cmp.Or(a.opts.KeyFile, filepath.Join(a.Dir, fmt.Sprintf("recovery-%.8s.key", url.PathEscape(a.cluster.id))))
	if err := storeKey(file, reply.Secret); err != nil {
		return Failf(keyFileHint, "the recovery key could not be saved on this computer, and stays on the node: %v", err)
	}
	wait.Retry(ctx, aliveWithin, pollEvery, func() bool { // a new cluster takes a moment to reach the newest version of State
		_, err = a.Client.ConfirmRecoveryKey(ctx, api.ConfirmRecoveryRequest{RecoveryKey: reply.Secret})
		return err == nil || Explain(err).Code == api.CodeUsage
	})
	if err != nil && Explain(err).Code == api.CodeUsage {
		a.warn(m, "the recovery key on the node and in "+file+" is out of date: the cluster now has a newer recovery key")
		return nil
	}
	if err != nil {
		return err
	}
	a.report.RecoveryKey = file
	_, err = m.call(Request{Op: OpRemoveKey})
	return err
}

// storeKey writes a file that does not exist, and reads it back.
func storeKey(file, key string) error {
	if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
		if err := durable.WriteFile(file, []byte(key), 0o600); err != nil {
			return err
		}
	}
	stored, err := textfile.ReadFile(file, textfile.MaxSetting)
	if err == nil && string(stored) != key {
		return fmt.Errorf("%s has other contents", file)
	}
	return cmp.Or(err, durable.SyncDir(filepath.Dir(file)))
}
