// Package xattr has the extended attributes that a copy of a file keeps, user.* and the POSIX ACLs, and their form in a tar archive.
package xattr

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Name is the name of an extended attribute.
type Name string

const (
	// AccessACL says who may use a file or directory, beyond its mode.
	AccessACL Name = "system.posix_acl_access"
	// DefaultACL is the ACL that a directory gives to what is created in it.
	DefaultACL Name = "system.posix_acl_default"
)

// IsACL reports whether the attribute is one of the two ACLs.
func (n Name) IsACL() bool { return n == AccessACL || n == DefaultACL }

// IsKept reports whether copies keep the attribute. The others grant privileges, or are specific to the machine.
func (n Name) IsKept() bool {
	const maxBytes = 255
	rest, isUsers := strings.CutPrefix(string(n), "user.")
	return n.IsACL() || isUsers && rest != "" && len(n) <= maxBytes && !strings.Contains(rest, "\x00")
}

// IsPrivileged reports whether only root can set the attribute, and yet it belongs to the data, as capabilities and Samba's security.NTACL do. The
// labels and signatures of the kernel's security modules belong to the machine.
func (n Name) IsPrivileged() bool {
	rest, isSecurity := strings.CutPrefix(string(n), "security.")
	return isSecurity && !strings.HasPrefix(rest, "SMACK64") && !slices.Contains([]string{"selinux", "apparmor", "ima", "evm"}, rest)
}

// PrivilegedIn returns those names in a result of listxattr(2) for which IsPrivileged holds.
func PrivilegedIn(list []byte) (names []string) {
	for name := range bytes.SplitSeq(list, []byte{0}) {
		if Name(name).IsPrivileged() {
			names = append(names, string(name))
		}
	}
	return names
}

// Set has the kept attributes of one file or directory, with their values as Linux stores them.
type Set map[Name]string

// HasACL reports whether the set has an access ACL or a default ACL.
func (s Set) HasACL() bool { return s[AccessACL] != "" || s[DefaultACL] != "" }

// GNU tar has a record for each attribute (--xattrs), and one with the text of each ACL (--acls). It unpacks an ACL only from the text.
const attributeRecordPrefix = "SCHILY.xattr."

var (
	textRecords = map[Name]string{AccessACL: "SCHILY.acl.access", DefaultACL: "SCHILY.acl.default"}

	// The name of a record cannot contain "=".
	escaper   = strings.NewReplacer("%", "%25", "=", "%3D")
	unescaper = strings.NewReplacer("%25", "%", "%3D", "=")
)

// OfHeader returns the attributes of a file or directory in an archive. The attribute of an ACL is preferred to its text, which may have the
// names of another machine's accounts instead of ids.
func OfHeader(h *tar.Header) (Set, error) {
	s := Set{}
	for record, value := range h.PAXRecords {
		escaped, isAttribute := strings.CutPrefix(record, attributeRecordPrefix)
		if name := Name(unescaper.Replace(escaped)); isAttribute && name.IsKept() {
			s[name] = value
		}
	}
	for name, record := range textRecords {
		if s[name] != "" {
			continue
		}
		list, err := parseACLText(h.PAXRecords[record])
		if err != nil {
			return nil, err
		}
		s.setACL(name, list)
	}
	if s[DefaultACL] != "" && h.Typeflag != tar.TypeDir {
		return nil, errors.New("only a directory can have a default ACL")
	}
	return s, nil
}

// AddTo writes the attributes into a header, in place of those of the same names.
func (s Set) AddTo(h *tar.Header) {
	if len(s) > 0 && h.PAXRecords == nil {
		h.PAXRecords = map[string]string{}
	}
	h.Xattrs = nil //nolint:staticcheck // tar.Reader fills this copy of the records, and tar.Writer prefers it
	for name, value := range s {
		h.PAXRecords[attributeRecordPrefix+escaper.Replace(string(name))] = value
		if !name.IsACL() {
			continue
		}
		if list, err := decodeACL(value); err == nil { // a damaged ACL must not keep anybody from exporting the files
			h.PAXRecords[textRecords[name]] = list.String()
		}
	}
}

// WithIDs returns the set with other ids for the users and groups that its ACLs name. It refuses an ACL that Linux would not accept.
func (s Set) WithIDs(replace func(id uint32) (uint32, error)) (Set, error) {
	out := maps.Clone(s)
	for name := range textRecords {
		if s[name] == "" {
			continue
		}
		list, err := decodeACL(s[name])
		if err != nil {
			return nil, err
		}
		for i, e := range list {
			if !e.tag.hasID() {
				continue
			}
			if list[i].id, err = replace(e.id); err != nil {
				return nil, fmt.Errorf("its ACL has the entry %s: %w", e, err)
			}
		}
		out.setACL(name, list)
	}
	return out, nil
}

// Mode returns a file's mode once it has the set's access ACL, from which Linux takes the permission bits.
func (s Set) Mode(before uint32) uint32 {
	list, err := decodeACL(s[AccessACL])
	if err != nil {
		return before
	}
	return before&^0o777 | list.permissions()
}

// setACL stores no access ACL that only repeats the mode, as Linux does not.
func (s Set) setACL(name Name, list acl) {
	if len(list) == 0 || name == AccessACL && len(list) == entriesOfMode {
		delete(s, name)
	} else {
		s[name] = list.encode()
	}
}
