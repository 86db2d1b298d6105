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
	imageProfileName = "isonomia-image"
	resetProfileName = "isonomia-reset"

	threadSelfProcDir   = "/proc/thread-self"
	currentFile         = "attr/apparmor/current" // this file holds a thread's current AppArmor profile
	execProfileAttrPath = "attr/apparmor/exec"    // this file holds the AppArmor profile that a thread gets at its next exec

	appArmorParserSearchPath = "/usr/local/sbin:/usr/sbin:/sbin:/usr/bin:/run/current-system/sw/bin"
	parserTimeout            = time.Minute
)

// ShellCommand is a shell command that switches the shell to the images' AppArmor profile. The shell continues silently if that fails.
const ShellCommand = "echo changeprofile " + imageProfileName + " 2>/dev/null >/proc/self/" + currentFile

// profileOf returns the profile of a process or thread, given by its directory in /proc. Without AppArmor the name is "".
func profileOf(dir string) (name string, unconfined bool) {
	text, _ := os.ReadFile(filepath.Join(dir, currentFile))
	name, mode, _ := strings.Cut(strings.TrimSpace(string(text)), " (")
	return name, name == "unconfined" || mode == "unconfined)"
}

func writeThreadAttribute(file, command, profile string) error {
	f, err := os.OpenFile(filepath.Join(threadSelfProcDir, file), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(command + " " + profile)
	return errors.Join(err, f.Close())
}

func changeProfile(name string) error {
	return writeThreadAttribute(currentFile, "changeprofile", name)
}

// Needed reports whether the host's AppArmor profiles could attach to programs that the calling thread starts, so that ours is needed.
func Needed() bool {
	_, unconfined := profileOf(threadSelfProcDir)
	return unconfined
}

// profileLoadMutex keeps concurrently starting containers from each running apparmor_parser.
var profileLoadMutex sync.Mutex

// Load loads Isonomia's AppArmor profiles into the kernel, unless they are already loaded or are not needed.
func Load() error {
	profileLoadMutex.Lock()
	defer profileLoadMutex.Unlock()
	if !Needed() || testProfileChange() == nil {
		return nil
	}
	parser, err := findAppArmorParser()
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

func findAppArmorParser() (string, error) {
	for _, dir := range filepath.SplitList(appArmorParserSearchPath) {
		if path, err := exec.LookPath(filepath.Join(dir, "apparmor_parser")); err == nil {
			return path, nil
		}
	}
	return "", errors.New("apparmor_parser is not installed")
}

// testProfileChange tries the steps of EnterAtExec on a throwaway thread, because a thread on which they fail may keep the wrong profile.
func testProfileChange() error {
	return ownthread.Run(func() error {
		if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil { // set no_new_privs, as on the thread from which the keeper (process supervisor) forks services
			return os.NewSyscallError("prctl", err)
		}
		if err := cmp.Or(writeThreadAttribute(execProfileAttrPath, "exec", imageProfileName), cancelProfileChangeAtExec()); err != nil {
			return fmt.Errorf("the kernel refuses a change of the profile: %w", err)
		}
		return nil
	})
}

// cancelProfileChangeAtExec undoes the thread's request to change its AppArmor profile at the next exec. The kernel has no command for that, but it
// forgets the request when the thread changes from one unconfined profile to another.
func cancelProfileChangeAtExec() error {
	own, _ := profileOf(threadSelfProcDir)
	if err := changeProfile(resetProfileName); err != nil {
		return err
	}
	return changeProfile(own)
}

// Usable reports whether the AppArmor profile for images is needed and loaded.
func Usable() bool { return Needed() && testProfileChange() == nil }

// Enter switches the calling thread, and the programs that it starts, to the images' profile. The thread must be locked, and exit afterwards.
func Enter() {
	if Needed() {
		_ = changeProfile(imageProfileName) // ignore the error; "isonomia doctor" reports why the profile is missing
	}
}

// EnterLike switches the calling thread to the images' profile if another process, given by its directory in /proc, has that profile.
func EnterLike(process string) {
	if name, _ := profileOf(process); name == imageProfileName {
		Enter()
	}
}

// EnterAtExec is like Enter for a locked thread that keeps running: only programs that it starts before calling cancel get the AppArmor profile. The
// kernel clears the parent-death signal of those programs. Check Usable first.
func EnterAtExec() (cancel func()) {
	if writeThreadAttribute(execProfileAttrPath, "exec", imageProfileName) != nil {
		return func() {}
	}
	return func() { _ = cancelProfileChangeAtExec() } // cancelling fails only if the AppArmor profiles were unloaded meanwhile
}
