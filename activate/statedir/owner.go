package statedir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// Owner is whom the files of an instance belong to.
type Owner struct{ UID, GID int }

// User returns the owner as whom programs work on the state. nil: the agent itself, which is not root.
func (o *Owner) User() *runner.User {
	if o == nil {
		return nil
	}
	return &runner.User{UID: uint32(o.UID), GID: uint32(o.GID)}
}

// OwnerOf returns whom the spec names. An agent that is not root owns everything itself: nil.
func OwnerOf(s activate.Spec) (*Owner, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}
	if s.User == "" {
		return &Owner{UID: s.UID, GID: s.GID}, nil
	}
	u, err := user.Lookup(s.User)
	if err != nil {
		return nil, fmt.Errorf("find user %q: %w", s.User, err)
	}
	uid, err1 := strconv.Atoi(u.Uid)
	gid, err2 := strconv.Atoi(u.Gid)
	return &Owner{UID: uid, GID: gid}, errors.Join(err1, err2)
}

// OwnerAt returns whom a directory belongs to: work on a state needs no more, and of a state that is garbage nothing else is known. nil: the agent
// is not root.
func OwnerAt(dir string) (*Owner, error) {
	if os.Geteuid() != 0 {
		return nil, nil
	}
	fi, err := os.Lstat(dir)
	if err != nil {
		return nil, err
	}
	o := ownerOf(fi)
	return &o, nil
}

func ownerOf(fi fs.FileInfo) Owner {
	st, ok := fi.Sys().(*syscall.Stat_t)
	if !ok {
		return Owner{-1, -1}
	}
	return Owner{int(st.Uid), int(st.Gid)}
}

// NewDir makes a directory for work that is done as owner.
func NewDir(dir string, owner *Owner) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	return owner.own(dir)
}

// Lend gives dir to the owner of the state in from, so that the owner can write there.
func Lend(dir, from string) error {
	owner, err := OwnerAt(from)
	if err != nil {
		return err
	}
	return owner.own(dir)
}

// own gives one file or directory to the owner; nil: it is his.
func (o *Owner) own(path string) error {
	if o == nil {
		return nil
	}
	return os.Lchown(path, o.UID, o.GID)
}

// Adopt gives dir to owner, and the files in it that belong to dir's former owner. That was the same service by another number,
// as after a restore of what an earlier instance of it wrote. Files of others stay theirs. dir itself comes last, so that one
// that was cut off is done again. Symbolic links are not followed. nil, or who has it already: nothing is done.
func Adopt(dir string, owner *Owner) error {
	if owner == nil {
		return nil
	}
	top, err := os.Lstat(dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !top.IsDir() {
		return nil // what else it may be is not for here to say
	}
	if err != nil {
		return err
	}
	old := ownerOf(top)
	if old == *owner {
		return nil
	}
	err = Walk(dir, func(e *Entry) error {
		now := Owner{int(e.UID), int(e.GID)}
		if now.UID == old.UID {
			now.UID = owner.UID
		}
		if now.GID == old.GID {
			now.GID = owner.GID
		}
		if now == (Owner{int(e.UID), int(e.GID)}) {
			return nil
		}
		return e.giveTo(now)
	})
	if err != nil {
		return fmt.Errorf("change owner: %w", err)
	}
	return owner.own(dir)
}

const capabilities = "security.capability"

// giveTo changes the owner. The kernel then takes set-uid bits and capabilities from programs, and giveTo restores
// them. The service is the same.
func (e *Entry) giveTo(o Owner) error {
	again, err := unmark(e)
	if err != nil {
		return err
	}
	chown := func() error { return unix.Fchownat(int(e.At.Fd()), e.Name, o.UID, o.GID, unix.AT_SYMLINK_NOFOLLOW) }
	rights := e.rights()
	if !e.Is(unix.S_IFREG) || e.Mode&0o111 == 0 && len(rights) == 0 {
		return errors.Join(chown(), again())
	}
	f, err := e.Open()
	if err != nil {
		return err
	}
	defer f.Close()
	err = f.Chown(o.UID, o.GID)
	if err == nil && e.Mode&(unix.S_ISUID|unix.S_ISGID) != 0 {
		err = unix.Fchmod(int(f.Fd()), e.Mode&0o7777)
	}
	if err == nil && len(rights) > 0 {
		err = unix.Fsetxattr(int(f.Fd()), capabilities, rights, 0)
	}
	return errors.Join(err, again())
}

// Share gives the owner's group to private files of others in dir, so that work on the state can go on as its owner. It
// skips files that also have a name elsewhere: they may not be part of the state.
func Share(dir string, owner *Owner) error {
	if owner == nil {
		return nil
	}
	return Walk(dir, func(e *Entry) error {
		if !e.Is(unix.S_IFREG) || e.Links > 1 || owner.reads(e) {
			return nil
		}
		f, err := e.Open()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		defer f.Close()
		return errors.Join(f.Chown(-1, owner.GID), unix.Fchmod(int(f.Fd()), e.Mode&0o777|e.Mode&0o700>>3))
	})
}

// Give gives everything in dir to owner and its group, to read and write: directories hand their group on. Symbolic
// links are not followed. nil: only the modes are changed.
func Give(dir string, owner *Owner) error {
	err := Walk(dir, func(e *Entry) error {
		mode := e.Mode & 0o700
		switch e.Mode & unix.S_IFMT {
		case unix.S_IFDIR:
			mode = 0o770 | unix.S_ISGID
		case unix.S_IFREG:
			mode |= mode >> 3
		default:
			if owner == nil {
				return nil
			}
			return unix.Fchownat(int(e.At.Fd()), e.Name, owner.UID, owner.GID, unix.AT_SYMLINK_NOFOLLOW)
		}
		f, err := e.Open()
		if err != nil {
			return err
		}
		defer f.Close()
		if owner != nil {
			err = f.Chown(owner.UID, owner.GID)
		}
		return errors.Join(err, unix.Fchmod(int(f.Fd()), mode))
	})
	if err != nil {
		return err
	}
	return errors.Join(owner.own(dir), os.Chmod(dir, 0o770|fs.ModeSetgid))
}
