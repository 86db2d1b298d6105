// Package apparmor gives the programs of images an AppArmor profile of their own, which forbids nothing.
//
// The kernel attaches a profile to an unconfined program by its path, even if that path is in an image. So the machine's profile for
// /usr/sbin/mosquitto would keep an image's Mosquitto from reading its files. A program that has a profile already is spared.
//
// Nothing here keeps a program from starting: if the profile is missing, the program runs without it.
package apparmor

import (
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/ownthread"
)

//go:embed profiles
var profiles string

const (
	imageProfile = "isonomia-image"
	resetProfile = "isonomia-reset"

	thisThread  = "/proc/thread-self"
	currentFile = "attr/apparmor/current" // has the profile of a thread
	execFile    = "attr/apparmor/exec"    // has the profile that a thread gets at its next exec

	parserDirs    = "/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/run/current-system/sw/bin"
	parserTimeout = time.Minute
)

// ShellCommand makes a shell enter the profile. The shell goes on silently if that fails.
const ShellCommand = "echo changeprofile " + imageProfile + " 2>/dev/null >/proc/self/" + currentFile

// profileOf returns the profile of a process or thread, given by its directory in /proc. Without AppArmor the name is "".
func profileOf(dir string) (name string, unconfined bool) {
	text, _ := os.ReadFile(filepath.Join(dir, currentFile))
	name, mode, _ := strings.Cut(strings.TrimSpace(string(text)), " (")
	return name, name == "unconfined" || mode == "unconfined)"
}

func writeThreadAttribute(file, command, profile string) error {
	f, err := os.OpenFile(filepath.Join(thisThread, file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(command + " " + profile)
	return errors.Join(err, f.Close())
}

func changeProfile(name string) error {
	return writeThreadAttribute(currentFile, "changeprofile", name)
}

// Needed reports whether the machine's profiles can attach to the programs that the calling thread starts.
func Needed() bool {
	_, unconfined := profileOf(thisThread)
	return unconfined
}

// loading keeps concurrent starts from running one parser each.
var loading sync.Mutex

// Load loads the profiles into the kernel, unless they are there already or are not needed.
func Load() error {
	loading.Lock()
	defer loading.Unlock()
	if !Needed() || testProfileChange() == nil {
		return nil
	}
	parser, err := findParser()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), parserTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, parser, "--replace", "--skip-cache")
	cmd.Stdin = strings.NewReader(profiles)
	if output, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", parser, err, strings.Join(strings.Fields(string(output)), " "))
	}
	return testProfileChange()
}

func findParser() (string, error) {
	for _, dir := range filepath.SplitList(parserDirs) {
		if path, err := exec.LookPath(filepath.Join(dir, "apparmor_parser")); err == nil {
			return path, nil
		}
	}
	return "", errors.New("apparmor_parser is not installed")
}

// testProfileChange takes the steps of EnterAtExec on a thread that ends afterwards, because a thread on which they fail may keep the wrong profile.
func testProfileChange() error {
	return ownthread.Run(func() error {
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil { // as on the keeper's forking thread
			return os.NewSyscallError("prctl", err)
		}
		if err := cmp.Or(writeThreadAttribute(execFile, "exec", imageProfile), cancelExecRequest()); err != nil {
			return fmt.Errorf("the kernel refuses a change of the profile: %w", err)
		}
		return nil
	})
}

// cancelExecRequest undoes a request to execFile. The kernel has no command for that, but it forgets the request when the
// thread changes from one unconfined profile to another.
func cancelExecRequest() error {
	own, _ := profileOf(thisThread)
	if err := changeProfile(resetProfile); err != nil {
		return err
	}
	return changeProfile(own)
}

// Usable reports whether the profile is needed and loaded.
func Usable() bool { return Needed() && testProfileChange() == nil }

// Enter gives the profile to the calling thread, and so to the programs that it starts. The thread must be locked, and end afterwards.
func Enter() {
	if Needed() {
		_ = changeProfile(imageProfile) // doctor reports why the profile is missing
	}
}

// EnterLike calls Enter if a process has the profile. The process is given by its directory in /proc.
func EnterLike(process string) {
	if name, _ := profileOf(process); name == imageProfile {
		Enter()
	}
}

// EnterAtExec is Enter for a locked thread that lives on: only the programs that it starts before cancel get the profile.
// The kernel clears the parent-death signal of those programs. Check Usable first.
func EnterAtExec() (cancel func()) {
	if writeThreadAttribute(execFile, "exec", imageProfile) != nil {
		return func() {}
	}
	return func() { _ = cancelExecRequest() } // fails only if the profiles were unloaded meanwhile
}
