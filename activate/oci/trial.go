package oci

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/confine"
)

const (
	trialDir            = "container-trial"
	trialTimeout        = 30 * time.Second       // the timeout for each step of running the test container
	trialIDRangeBase    = firstIDRangeBase - IDs // the first id of the test container's range, which no service's container uses
	trialExpectedOutput = "it works"
	trialScript         = ": >/file && : >/volume/file && echo " + trialExpectedOutput
	maxTrialOutputBytes = 1000
)

// hostShellDirs contain the machine's shell and its libraries. The test container mounts them, because its image is empty.
var hostShellDirs = []string{"/bin", "/etc", "/lib", "/lib64", "/nix", "/usr"}

// testRuntime runs a test container just as a service's would be run. Its layer and volume are in dir, because the file system matters.
func testRuntime(runtime, dir string) error {
	scratch := filepath.Join(dir, trialDir)
	defer os.RemoveAll(scratch)
	root, err := makeTrialRootFS(scratch)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrUndecided, err)
	}
	return runTrialInRoot(runtime, root)
}

// runTrialInRoot runs the test container in temporary cgroups, with the given root file system.
func runTrialInRoot(runtime string, root confine.Root) error {
	return withTemporaryCgroup(func(ofLauncher *os.File) error {
		return withTemporaryCgroup(func(group *os.File) error {
			argv := LauncherCommand(filepath.Dir(group.Name()))
			launcher, err := startShell(argv, &syscall.SysProcAttr{Setsid: true, UseCgroupFD: true, CgroupFD: int(ofLauncher.Fd())})
			if err != nil {
				return err
			}
			defer launcher.closeAndWait()
			return runTrialContainer(Launch{Cgroup: group.Name(), Launcher: launcher.input, timeout: trialTimeout}, runtime, root)
		})
	})
}

func makeTrialRootFS(scratch string) (confine.Root, error) {
	volume := confine.Bind{From: filepath.Join(scratch, "volume"), At: "/volume", Volume: true}
	root := confine.Root{Files: filepath.Join(scratch, "image"), Work: scratch, Layer: filepath.Join(scratch, "changes"), Binds: []confine.Bind{volume}}
	for _, dir := range hostShellDirs {
		if resolved, err := filepath.EvalSymlinks(dir); err == nil {
			root.Binds = append(root.Binds, confine.Bind{From: resolved, At: dir, ReadOnly: true})
		}
	}
	if err := os.RemoveAll(scratch); err != nil { // remove the files of an earlier test whose process was killed
		return root, err
	}
	for _, dir := range []string{scratch, root.Files, volume.From} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			return root, err
		}
	}
	return root, cmp.Or(os.Chown(volume.From, DiskBase, DiskBase), MakeLayer(root.Layer))
}

// cgroupCleanupScript waits for the end of its input. Then it kills what is in the group $1, and removes that, its parent and their bundles $2.
const cgroupCleanupScript = `read -r line; echo 1 >"$1/cgroup.kill"
for pause in 0.01 0.1 1 1 1; do rmdir "$1"; rmdir "${1%/*}" && break; sleep $pause; done
exec rm -rf "$2"`

// withTemporaryCgroup calls use with a temporary cgroup, which is removed afterwards even if this process is killed.
func withTemporaryCgroup(use func(group *os.File) error) error {
	var used error
	err := confine.TryGroup(func(group *os.File) {
		argv := []string{"/bin/sh", "-c", cgroupCleanupScript, "isonomia-sweeper", group.Name(), keeperBundlesDir(filepath.Dir(group.Name()))}
		var sweeper helperShell
		if sweeper, used = startShell(argv, &syscall.SysProcAttr{Setsid: true}); used == nil {
			defer sweeper.closeAndWait()
			used = use(group)
		}
	})
	return cmp.Or(err, used)
}

func runTrialContainer(l Launch, runtime string, root confine.Root) error {
	ids := Mapping{Service: trialIDRangeBase, Base: trialIDRangeBase}
	config := Config{Runtime: runtime, Hostname: "trial", Argv: []string{"/bin/sh", "-c", trialScript}, Env: []string{"PATH=" + Path}, Dir: "/", UIDs: ids, GIDs: ids}
	spaces, err := config.MakeNamespaces(unshareByShell)
	if err != nil {
		return err
	}
	defer spaces.Close()
	if l.View, err = l.Make(config, root, spaces.Owners, nil); err != nil {
		return err
	}
	defer l.View.Close()
	output, sink, err := os.Pipe()
	if err != nil {
		return err
	}
	defer output.Close()
	l.Stdout = sink
	l.Stderr = sink
	if _, _, err = l.Create(false); err == nil {
		err = l.Start()
	}
	sink.Close()
	if err := checkTrialOutput(output, err); err != nil {
		return fmt.Errorf("%s %w: %w", runtime, ErrRuntimeFails, err)
	}
	return nil
}

// checkTrialOutput returns nil if the trial's script has run to its end. Otherwise it adds the output to the error of the launch.
func checkTrialOutput(output *os.File, launchErr error) error {
	patience := trialTimeout
	if launchErr != nil { // leftover processes of the runtime may keep the pipe open
		patience = 100 * time.Millisecond
	}
	_ = output.SetReadDeadline(time.Now().Add(patience)) // cannot fail, because pipes support deadlines
	text, err := io.ReadAll(io.LimitReader(output, maxTrialOutputBytes))
	said := strings.Join(strings.Fields(string(text)), " ")
	if launchErr == nil && strings.HasSuffix(said, trialExpectedOutput) {
		return nil
	}
	err = cmp.Or(launchErr, err, errors.New("a test container was started, but the program in it failed"))
	if said == "" || errors.As(err, new(runtimeError)) {
		return err
	}
	return fmt.Errorf("%w: %s", err, said)
}

// helperShell is a helper process that exits when its stdin closes, and so when this process dies.
type helperShell struct {
	cmd   *exec.Cmd
	input io.WriteCloser
}

func startShell(argv []string, attr *syscall.SysProcAttr) (helperShell, error) {
	cmd := &exec.Cmd{Path: argv[0], Args: argv, Env: []string{"PATH=" + Path}, Dir: "/", SysProcAttr: attr}
	input, err := cmd.StdinPipe()
	if err != nil {
		return helperShell{}, err
	}
	return helperShell{cmd, input}, cmd.Start()
}

func (s helperShell) closeAndWait() {
	s.input.Close()
	_ = s.cmd.Wait()
}

// unshareByShell implements Unshare with a helper shell, for callers other than the keeper (process supervisor).
func unshareByShell(uids, gids []syscall.SysProcIDMap, network bool) (user, net *os.File, err error) {
	attr := &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER, UidMappings: uids, GidMappings: gids, GidMappingsEnableSetgroups: true}
	if network {
		attr.Cloneflags |= unix.CLONE_NEWNET
	}
	holder, err := startShell([]string{"/bin/sh", "-c", "read -r line"}, attr)
	if err != nil {
		return nil, nil, err
	}
	defer holder.closeAndWait()
	spaces := fmt.Sprintf("/proc/%d/ns/", holder.cmd.Process.Pid)
	if user, err = os.Open(spaces + "user"); err == nil && network {
		net, err = os.Open(spaces + "net")
	}
	return user, net, err
}
