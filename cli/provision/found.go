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

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

// createCluster creates the cluster on m, logs the user in, and moves the recovery key to this computer. It skips the parts that are already done.
func (a *addNodesCommand) createCluster(ctx context.Context, m *machine) error {
	a.known.Founder = m.survey.machine
	if err := a.saveKnownMachines(); err != nil {
		return err
	}
	if err := a.setUpMachine(ctx, m); err != nil {
		return err
	}
	if a.Client == nil {
		invitation, err := m.callInstaller(Request{Op: OpInvite, Person: a.opts.Person})
		if err != nil {
			return err
		}
		address := m.facts.Address
		if doctor.Survey(ctx, doctor.Stranger, nil, []string{address})[0].PresentedID != m.facts.NodeID {
			address = m.externalAddress(ctx)
		}
		l, err := login.Contexts(a.Dir).Enter(ctx, a.Context, a.opts.Person, address, invitation.Secret)
		if err != nil {
			return err
		}
		a.Client, a.Login = l.Client(), l
		a.report.Login, a.report.Switched = a.opts.Person, l.Switched()
	}
	if err := a.loadClusterInfo(ctx); err != nil {
		return err
	}
	if err := a.fetchRecoveryKey(ctx, m); err != nil {
		return err
	}
	a.known.Founder = ""
	a.known.Closed = slices.DeleteFunc(a.known.Closed, func(id string) bool { return id == a.cluster.id })
	return a.saveKnownMachines()
}

const recoveryKeyFileHint = "give a new file in a directory that exists: --recovery-key-file FILE"

// checkRecoveryKeyFileWritable checks, before a new cluster is created, that the file for its recovery key can be written.
func (a *addNodesCommand) checkRecoveryKeyFileWritable() error {
	if a.opts.KeyFile == "" || a.cluster.id != "" {
		return nil
	}
	f, err := os.OpenFile(a.opts.KeyFile, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return usageErrorf(recoveryKeyFileHint, "the recovery key could not be stored: %v", err)
	}
	return errors.Join(f.Close(), os.Remove(f.Name()))
}

// fetchRecoveryKey moves the recovery key from the node to a local file. It deletes the node's copy only after the cluster has confirmed the key.
func (a *addNodesCommand) fetchRecoveryKey(ctx context.Context, m *machine) error {
	reply, err := m.callInstaller(Request{Op: OpReadKey})
	if err != nil || reply.Secret == "" {
		return err
	}
	file := cmp.Or(a.opts.KeyFile, filepath.Join(a.Dir, fmt.Sprintf("recovery-%.8s.key", url.PathEscape(a.cluster.id))))
	if err := storeRecoveryKey(file, reply.Secret); err != nil {
		return Failf(recoveryKeyFileHint, "the recovery key could not be saved on this computer, and stays on the node: %v", err)
	}
	wait.Retry(ctx, nodeAliveTimeout, pollInterval, func() bool { // retry, because a new cluster takes a moment to upgrade to the newest State version
		_, err = a.Client.ConfirmRecoveryKey(ctx, api.ConfirmRecoveryRequest{RecoveryKey: reply.Secret})
		return err == nil || Explain(err).Code == api.CodeUsage
	})
	if err != nil && Explain(err).Code == api.CodeUsage {
		a.addMachineWarning(m, "the recovery key on the node and in "+file+" is out of date: the cluster now has a newer recovery key")
		return nil
	}
	if err != nil {
		return err
	}
	a.report.RecoveryKey = file
	_, err = m.callInstaller(Request{Op: OpRemoveKey})
	return err
}

func storeRecoveryKey(file, key string) error {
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
