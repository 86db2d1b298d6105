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

// Owner is the user and group of an instance's files.
type Owner struct{ UID, GID int }

// User returns the owner as the user for programs that work on the state. nil means the agent itself, which is not root.
func (o *Owner) User() *runner.User {
	if o == nil {
		return nil
	}
	return &runner.User{UID: uint32(o.UID), GID: uint32(o.GID)}
}

// OwnerOf returns the owner that the spec names. It returns nil if the agent is not root, and so owns everything itself.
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

// OwnerAt returns the owner of a directory, or nil if the agent is not root. It needs no spec, so it also works for garbage.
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

// own gives one file or directory to the owner. A nil owner changes nothing.
func (o *Owner) own(path string) error {
	if o == nil {
		return nil
	}
	return os.Lchown(path, o.UID, o.GID)
}

// Adopt gives dir to owner, with the files in it that belong to dir's former owner. That was the same service under another uid,
// for example before a restore. Files of other users keep their owners, and symbolic links are not followed. dir itself changes
// last, so the next call finishes an interrupted one. Adopt does nothing if owner is nil or owns dir already.
func Adopt(dir string, owner *Owner) error {
	if owner == nil {
		return nil
	}
	top, err := os.Lstat(dir)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !top.IsDir() {
		return nil // the caller reports a path that is not a directory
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

// Give gives everything in dir to owner, readable and writable for its group. Directories get the setgid bit. Symbolic
// links are not followed. If owner is nil, only the modes are changed.
func Give(dir string, owner *Owner) error { return give(dir, owner, 0) }

// GiveIfForeign is Give for a directory that owner does not own: it comes from an archive, or from a time when the services had
// other ids. Nothing says then which dependent wrote a file, so all get access through the group. The permissions of others stay.
func GiveIfForeign(dir string, owner *Owner) error {
	if owner == nil {
		return nil
	}
	top, err := os.Lstat(dir)
	if err != nil || ownerOf(top).UID == owner.UID {
		return err
	}
	return give(dir, owner, unix.S_IRWXO)
}

// give is Give, but leaves the permission bits in keep as they are.
func give(dir string, owner *Owner, keep uint32) error {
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
		return errors.Join(err, unix.Fchmod(int(f.Fd()), mode|e.Mode&keep))
	})
	if err != nil {
		return err
	}
	top, err := os.Lstat(dir)
	if err != nil {
		return err
	}
	return errors.Join(owner.own(dir), os.Chmod(dir, 0o770|fs.ModeSetgid|top.Mode()&fs.FileMode(keep)))
}
