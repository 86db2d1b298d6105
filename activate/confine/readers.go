package confine

import (
	"encoding/binary"
	"errors"
	"slices"

	"golang.org/x/sys/unix"
)

// mostReaders is how many users and groups the access control list of a file has room for on every file system. On ext4 there is
// a block of 4 KiB for it.
const mostReaders = 480

// Readers sets a directory's access control list: only its owner, users and groups may read it, unless everybody is set. It does
// nothing on file systems without such lists. If the list is too long for the file system, everybody may read.
func Readers(dir string, users, groups []uint32, everybody bool) error {
	err := unix.Lsetxattr(dir, "system.posix_acl_access", accessList(users, groups, everybody), 0)
	if len(users)+len(groups) > mostReaders && (errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.E2BIG) || errors.Is(err, unix.ERANGE)) {
		err = unix.Lsetxattr(dir, "system.posix_acl_access", accessList(nil, nil, true), 0)
	}
	if errors.Is(err, unix.EOPNOTSUPP) {
		return nil
	}
	return err
}

// accessList returns a list as the kernel takes it (acl(5)): a version, then entries with a tag, rights and an id, in this order. All may look and pass; the
// owner may also write.
func accessList(users, groups []uint32, everybody bool) []byte {
	const (
		version                                       = 2
		owner, named, group, namedGroup, mask, others = 0x01, 0x02, 0x04, 0x08, 0x10, 0x20
		none                                          = 0xffffffff
	)
	b := binary.LittleEndian.AppendUint32(nil, version)
	add := func(tag, rights uint16, id uint32) {
		b = binary.LittleEndian.AppendUint16(binary.LittleEndian.AppendUint16(b, tag), rights)
		b = binary.LittleEndian.AppendUint32(b, id)
	}
	list := func(tag uint16, ids []uint32) {
		slices.Sort(ids)
		for _, id := range slices.Compact(ids) {
			add(tag, 5, id)
		}
	}
	add(owner, 7, none)
	list(named, users)
	add(group, 0, none)
	list(namedGroup, groups)
	add(mask, 5, none)
	if everybody {
		add(others, 5, none)
	} else {
		add(others, 0, none)
	}
	return b
}
