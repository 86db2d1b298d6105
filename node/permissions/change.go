package permissions

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/image/hostpath"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/journal"
	"github.com/isonomia-mesh/isonomia/node/locate"
)

// maxFileSize keeps the permissions well within the size that the cluster accepts for a node's attributes.
const maxFileSize = 48 << 10

// Change grants permissions on the node that has this data directory, or takes them back. It returns what the node allows afterwards, and notes for
// the user. Without permissions it changes nothing. No service is restarted.
func Change(ctx context.Context, dataDir string, changed []rights.Permission, remove bool) (_ api.Permissions, notes []string, _ error) {
	unlock, err := lock(dataDir)
	if err != nil {
		return api.Permissions{}, nil, err
	}
	defer unlock()
	granted, err := read(dataDir)
	if err != nil {
		return api.Permissions{}, nil, err
	}
	agent := api.NewClient(filepath.Join(dataDir, locate.SocketName))
	defer agent.Close()
	before, silence := agent.AnnouncePermissions(ctx)
	if api.CodeOf(silence) == api.CodeNotFound {
		return before, nil, &api.Error{Code: api.CodeFailed, Message: "the running agent is of an earlier release, and would not read these permissions", Hint: "Upgrade the node first: isonomia node upgrade"}
	}
	if remove {
		granted, notes, err = takeBack(granted, changed, before.Allowed)
	} else {
		granted = append(granted, slices.DeleteFunc(slices.Clone(changed), func(p rights.Permission) bool { return slices.Contains(granted, p) })...)
	}
	if err == nil && len(changed) > 0 {
		err = write(dataDir, granted)
	}
	if err != nil {
		return before, nil, err
	}
	if !remove {
		notes = createDirectories(dataDir, changed)
	}
	after, silence := agent.AnnouncePermissions(ctx)
	switch {
	case silence != nil:
		after.Allowed = List(rights.Allowed{}.With(granted...), rights.Allowed{})
		notes = append(notes, "the agent does not answer; it will allow this from its next start on, and also what its flags and configuration file allow")
	case !after.Announced:
		notes = append(notes, "the node cannot reach the cluster's leader; plans will go by these permissions once it can")
	}
	if remove && silence == nil {
		notes = append(notes, servicesThatCannotRestart(ctx, dataDir, agent, after.Allowed)...)
	}
	return after, notes, nil
}

// lock keeps two commands from losing each other's changes.
func lock(dataDir string) (unlock func(), err error) {
	f, err := os.OpenFile(fileIn(dataDir)+".lock", os.O_CREATE|os.O_RDWR, 0o600)
	switch {
	case errors.Is(err, fs.ErrPermission):
		return nil, &api.Error{Code: api.CodeDenied, Message: "only the user of the node's agent may see and change this, because it is stored in " + dataDir, Hint: "Repeat the command with sudo."}
	case err != nil:
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return func() { f.Close() }, nil
}

func write(dataDir string, granted []rights.Permission) error {
	text, err := json.Marshal(append([]rights.Permission{}, granted...))
	if err != nil {
		return err
	}
	if len(text) > maxFileSize {
		return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("a node cannot have %d permissions", len(granted)), Hint: "Allow a directory that contains several of the paths."}
	}
	durable.Sweep(fileIn(dataDir))
	return durable.WriteFile(fileIn(dataDir), append(text, '\n'), 0o644) // readable, because root may write it for an agent of another user
}

// takeBack returns the granted permissions without the removed ones. It refuses a removal that would have no effect although the node allows it.
func takeBack(granted, removed []rights.Permission, allowed []api.Permission) (left []rights.Permission, notes []string, err error) {
	left = slices.DeleteFunc(slices.Clone(granted), func(p rights.Permission) bool { return slices.Contains(removed, p) })
	remaining := slices.DeleteFunc(slices.Clone(allowed), func(p api.Permission) bool { return !p.Configured })
	for _, p := range left {
		remaining = append(remaining, api.Permission{Kind: string(p.Kind), Value: p.Value})
	}
	for _, p := range removed {
		i := slices.IndexFunc(remaining, func(other api.Permission) bool { return fromAPI(other).Includes(p) })
		if i < 0 {
			continue
		}
		wider := remaining[i]
		text, hint := fmt.Sprintf("%s stays in effect, because the node has %s", p, fromAPI(wider)), fmt.Sprintf("Remove %s too.", fromAPI(wider))
		if wider.Configured {
			text, hint = text+" in its agent's flags or configuration file", "Remove it there, and restart the agent. Its services keep running."
		}
		if !slices.Contains(granted, p) {
			return nil, nil, &api.Error{Code: api.CodeConflict, Message: text, Hint: hint}
		}
		notes = append(notes, text+". "+hint)
	}
	return left, notes, nil
}

// systemDirs are where a missing path is rather a file or a socket that is yet to come, and where a directory in its place would do harm.
var systemDirs = []string{"/boot", "/dev", "/etc", "/proc", "/run", "/sys", "/usr"}

// createDirectories creates the allowed directories that are missing. The agent creates only what is below an allowed directory, so that it never
// puts data on the mount point of a missing disk. For the same reason, a directory that a service has used before is not created here either.
func createDirectories(dataDir string, granted []rights.Permission) (notes []string) {
	creator, self := hostpath.Creator{Record: hostpath.RecordIn(dataDir)}, hostpath.IDs{UID: os.Geteuid(), GID: os.Getegid()}
	for _, p := range granted {
		if _, err := os.Lstat(p.Value); p.Kind != rights.KindPath && p.Kind != rights.KindOwners || err == nil {
			continue
		}
		if rights.IsWithin(rights.CanonicalPath(p.Value), systemDirs...) {
			notes = append(notes, p.Value+" does not exist")
		} else if err := creator.Create(p.Value, hostpath.Owner{Mapped: self, Unmapped: self}, rights.Allowed{Root: true}); err != nil {
			notes = append(notes, err.Error())
		} else {
			notes = append(notes, p.Value+" did not exist, and was created as an empty directory; if it should have data already, mount its disk before you deploy")
		}
	}
	return notes
}

// servicesThatCannotRestart names the services on this node that need a permission which it no longer grants.
func servicesThatCannotRestart(ctx context.Context, dataDir string, agent *api.Client, permissions []api.Permission) (notes []string) {
	self, unanswered := agent.Version(ctx)
	s, err := journal.In(dataDir).Read()
	if err != nil || unanswered != nil {
		return nil
	}
	var allowed rights.Allowed
	for _, p := range permissions {
		allowed = allowed.With(fromAPI(p))
	}
	for _, r := range s.Instances.All() {
		if why := allowed.Refusal(rights.Of(r.Spec)); r.Node == self.ID && !r.Obsolete && why != "" {
			notes = append(notes, fmt.Sprintf("%s/%s is not stopped, but cannot start again on this node, which %s", r.System, r.Service, why))
		}
	}
	return slices.Compact(notes)
}
