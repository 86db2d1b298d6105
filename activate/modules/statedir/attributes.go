package statedir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/xattr"
)

// attributesPrefix begins the names of the facts that record a file's security.* attributes, other than its capabilities. They are facts, and no
// part of the snapshot's tree, because only root can restore them.
const attributesPrefix = "security."

// procPath names the entry without following a link on the way.
func (e *Entry) procPath() string { return fmt.Sprintf("/proc/self/fd/%d/%s", e.At.Fd(), e.Name) }

// attributesOf returns the value of the fact about a file's attributes, or "". There are many files, so they are not opened for that.
func attributesOf(path string) (string, error) {
	const maxBytes = 64 << 10 // Linux's limit for a list of names, and for one value
	size, err := unix.Llistxattr(path, nil)
	if err != nil || size == 0 {
		return "", nil // the file is gone, or its file system has no attributes
	}
	list, values := make([]byte, min(2*size, maxBytes)), map[string][]byte{}
	if size, err = unix.Llistxattr(path, list); err != nil {
		return "", &fs.PathError{Op: "list attributes of", Path: path, Err: err}
	}
	for _, name := range xattr.PrivilegedIn(list[:size]) {
		value := make([]byte, maxBytes)
		switch size, err := unix.Lgetxattr(path, name, value); {
		case name == capabilities || errors.Is(err, unix.ENODATA):
		case err != nil:
			return "", &fs.PathError{Op: "read attribute " + name + " of", Path: path, Err: err}
		default:
			values[name] = value[:size]
		}
	}
	if len(values) == 0 {
		return "", nil
	}
	text, err := json.Marshal(values)
	return string(text), err
}

// setAttributes restores what attributesOf has returned.
func setAttributes(path, fact string) error {
	if fact == "" {
		return nil
	}
	var values map[string][]byte
	if err := json.Unmarshal([]byte(fact), &values); err != nil {
		return err
	}
	for name, value := range values {
		if name == capabilities || !xattr.Name(name).IsPrivileged() {
			continue
		}
		if err := unix.Lsetxattr(path, name, value, 0); err != nil && !isNotSettable(err) {
			return fmt.Errorf("set the attribute %s: %w", name, err)
		}
	}
	return nil
}
