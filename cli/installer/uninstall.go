//go:build linux

package installer

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/moby/sys/mountinfo"

	"github.com/isonomia-mesh/isonomia/cli/child"
	"github.com/isonomia-mesh/isonomia/cli/provision"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node"
)

// uninstall removes Isonomia from the machine. It can be repeated after a failure, because the settings that locate the data are deleted last.
func (i *installer) uninstall(ctx context.Context, steps []provision.Step) error {
	if slices.Contains(steps, provision.StepLeave) { // wait until the agent has recorded that it left, so that it cannot restart as a member
		wait.Retry(ctx, agentStartTimeout, pollInterval, func() bool { return !node.FindAgent(i.cfg.Dir).Runs })
	}
	if err := i.stopAgentAndServices(ctx); err != nil {
		return fmt.Errorf("stop the node: %w", err)
	}
	purge := slices.Contains(steps, provision.StepDeleteData)
	if purge {
		if err := deleteData(i.cfg.Dir); err != nil {
			return fmt.Errorf("delete %s: %w", i.cfg.Dir, err)
		}
	}
	if err := i.removeProgram(ctx, purge); err != nil {
		return fmt.Errorf("remove the program: %w", err)
	}
	return runCommand(ctx, "systemctl", "daemon-reload")
}

// stopAgentAndServices stops the agent as at a machine shutdown, so that it stops its services in order. It then stops any keeper (process supervisor) left
// without an agent.
func (i *installer) stopAgentAndServices(ctx context.Context) error {
	const dropIn = "/run/systemd/system/" + unitName + ".d/uninstall.conf"
	if i.facts.HasUnit {
		if err := i.writeFileWithUndo(dropIn, strings.NewReader("[Service]\nKillSignal=SIGPWR\nTimeoutStopSec=150\n"), 0o644); err != nil {
			return err
		}
		defer os.Remove(filepath.Dir(dropIn)) // remove the drop-in directory, unless it has other files
		defer os.Remove(dropIn)
		if err := runCommand(ctx, "systemctl", "disable", "--now", unitName); err != nil { // systemctl disable reloads the unit files first, so the drop-in file applies
			return err
		}
	}
	if node.FindAgent(i.cfg.Dir).Runs || !child.Sweep(i.cfg.Dir, commandTimeout) {
		return errors.New("the node's agent or its keeper process is still running")
	}
	if err := node.CloseMirrors(i.cfg.Dir); err != nil {
		return err
	}
	_ = os.Unsetenv("XDG_RUNTIME_DIR") // the ssh login sets this variable, but the agent ran without it, so unset it to find the agent's secret files
	return node.ForgetSecrets(i.cfg.Dir)
}

func (i *installer) removeProgram(ctx context.Context, purge bool) (err error) {
	switch {
	case runCommand(ctx, "dpkg-query", "--status", "isonomia") == nil:
		err = runCommand(ctx, "dpkg", map[bool]string{false: "--remove", true: "--purge"}[purge], "isonomia")
	case runCommand(ctx, "rpm", "--query", "isonomia") == nil:
		err = runCommand(ctx, "rpm", "--erase", "isonomia")
	}
	if err != nil {
		return err
	}
	files := []string{i.Installed, unitFile}
	if purge {
		files = append(files, configFile, configFile+".rpmsave")
	}
	for _, file := range files {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	_ = os.Remove(filepath.Dir(configFile)) // remove the configuration directory, unless it has other files
	return nil
}

// undeletableSystemDirs contain other programs' files, so they are never deleted, even if one was given as --data.
var undeletableSystemDirs = strings.Fields("/ /etc /home /mnt /opt /root /srv /tmp /usr /usr/local /var /var/lib")

// reasonToKeepDataDir returns why a data directory must not be deleted, or "" if it may be.
func reasonToKeepDataDir(dir string) string {
	if entries, err := os.ReadDir(dir); errors.Is(err, fs.ErrNotExist) || err == nil && len(entries) == 0 {
		return ""
	}
	dir, err := filepath.EvalSymlinks(dir)
	switch {
	case err != nil:
		return err.Error()
	case slices.Contains(undeletableSystemDirs, dir) || filepath.Dir(dir) == "/home":
		return "other programs or users may also keep files in the directory"
	case !exists(filepath.Join(dir, "node.key")):
		return "the directory has no node.key, so it may not be a node's data directory"
	case exists(filepath.Join(dir, "recovery.key")):
		return "the directory contains recovery.key, which decrypts your backups and must first be moved to a safe place"
	}
	mounts, err := mountinfo.GetMounts(nil)
	if err != nil {
		return err.Error()
	}
	for _, m := range mounts {
		if strings.HasPrefix(m.Mountpoint, dir+"/") && !isMirrorMount(m.Mountpoint) {
			return "a file system is mounted at " + m.Mountpoint
		}
	}
	return ""
}

// isMirrorMount reports whether a mount point belongs to a mirror's disk, which stopAgentAndServices unmounts.
func isMirrorMount(mountPoint string) bool {
	return strings.HasSuffix(mountPoint, "/"+filepath.Dir(types.MirroredStates))
}

// deleteData deletes a node's data directory. The node's key goes last, because reasonToKeepDataDir recognises the directory by it.
func deleteData(dir string) error {
	if why := reasonToKeepDataDir(dir); why != "" {
		return errors.New(why)
	}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		if e.Name() == "node.key" {
			continue
		}
		if err := durable.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
			return err
		}
	}
	for _, path := range []string{filepath.Join(dir, "node.key"), dir} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.EBUSY) { // EBUSY is tolerated: it means that dir is a mount point, which cannot be removed
			return err
		}
	}
	return nil
}
