package statedir

import (
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"
)

// Of linux/fs.h; golang.org/x/sys has no names for them.
const (
	immutable  = 0x10
	appendOnly = 0x20
)

// The marks of chattr(1), by letter: i makes a file immutable, a makes it append-only. They apply to root too.
var marks = map[byte]uint32{'i': immutable, 'a': appendOnly}

// MarkPrefix begins the names of the facts that record a file's chattr marks and capabilities. Archives of files do not keep those.
const MarkPrefix = "mark."

// maxMarks bounds the facts.
const maxMarks = 10_000

// factOf names a fact about a file. Facts are JSON, which cannot have names that are not UTF-8.
func factOf(prefix, path string) string {
	if utf8.ValidString(path) {
		return prefix + path
	}
	return prefix + strconv.Quote(path)
}

// marksOf returns letters and, after a space, capabilities.
func marksOf(e *Entry) (mark string, err error) {
	if e.Fixed {
		f, err := e.Open()
		if err != nil {
			return "", err
		}
		defer f.Close()
		flags, err := getFlags(f)
		if err != nil {
			return "", err
		}
		for _, letter := range []byte("ai") {
			if flags&marks[letter] != 0 {
				mark += string(letter)
			}
		}
	}
	if rights := e.rights(); len(rights) > 0 {
		mark += " " + hex.EncodeToString(rights)
	}
	return mark, nil
}

// rights returns the capabilities of a program, also of one that may not be run at the moment. There are many files, so they are not opened for that.
func (e *Entry) rights() []byte {
	if !e.Is(unix.S_IFREG) {
		return nil
	}
	var rights [64]byte
	n, err := unix.Lgetxattr(e.procPath(), capabilities, rights[:])
	if err != nil {
		return nil
	}
	return rights[:n]
}

// SetMarks restores the marks, capabilities and attributes that AddMarks recorded. It skips those that the agent may not set: all
// if it is not root, and some in most containers.
func SetMarks(dir string, facts map[string]string) error {
	if err := setAttributes(dir, facts[factOf(attributesPrefix, ".")]); err != nil {
		return err
	}
	for name := range facts {
		if strings.HasPrefix(name, MarkPrefix) || strings.HasPrefix(name, attributesPrefix) {
			return Walk(dir, func(e *Entry) error { return e.setMarks(facts) })
		}
	}
	return nil
}

// SetMarksOfFile is SetMarks for the snapshot of a single file, which had the name saved.
func SetMarksOfFile(at *os.File, name, saved string, facts map[string]string) error {
	e, err := look(at, name, saved)
	if err != nil {
		return err
	}
	return e.setMarks(facts)
}

func (e *Entry) setMarks(facts map[string]string) error {
	if err := setAttributes(e.procPath(), facts[factOf(attributesPrefix, e.Path)]); err != nil {
		return err
	}
	return e.mark(facts[factOf(MarkPrefix, e.Path)])
}

// FactsBelow returns the facts with which SetMarks gives a path and the files below it their attributes, in the directory above that path. It leaves
// out the marks of chattr, which would keep the files from being renamed.
func FactsBelow(facts map[string]string, path string, withCapabilities bool) map[string]string {
	below := map[string]string{}
	for name, value := range facts {
		for _, prefix := range []string{attributesPrefix, MarkPrefix} {
			rest, isBelow := strings.CutPrefix(name, prefix+path)
			if !isBelow || rest != "" && rest[0] != '/' {
				continue
			}
			if moved := prefix + filepath.Base(path) + rest; prefix == attributesPrefix {
				below[moved] = value
			} else if _, rights, has := strings.Cut(value, " "); has && withCapabilities {
				below[moved] = " " + rights
			}
		}
	}
	return below
}

func (e *Entry) mark(mark string) error {
	if mark == "" {
		return nil
	}
	f, err := e.Open()
	if err != nil {
		return err
	}
	defer f.Close()
	letters, text, _ := strings.Cut(mark, " ")
	rights, err := hex.DecodeString(text)
	if err == nil && len(rights) > 0 {
		err = unix.Fsetxattr(int(f.Fd()), capabilities, rights, 0)
	}
	if letters != "" && err == nil {
		var flags uint32
		flags, err = getFlags(f)
		for _, letter := range []byte(letters) {
			flags |= marks[letter]
		}
		if err == nil {
			err = setFlags(f, flags)
		}
	}
	if isNotSettable(err) {
		return nil
	}
	return err
}

func isNotSettable(err error) bool {
	return errors.Is(err, unix.EPERM) || errors.Is(err, unix.EROFS) || errors.Is(err, unix.ENOTTY) || errors.Is(err, unix.EOPNOTSUPP)
}

// unmark takes the marks off an entry, and returns the function that puts them on again.
func unmark(e *Entry) (again func() error, err error) {
	if !e.Fixed {
		return func() error { return nil }, nil
	}
	f, err := e.Open()
	if err != nil {
		return nil, err
	}
	flags, err := getFlags(f)
	if err == nil {
		err = setFlags(f, flags&^(immutable|appendOnly))
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return func() error { return errors.Join(setFlags(f, flags), f.Close()) }, nil
}

func getFlags(f *os.File) (uint32, error) {
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil {
		return 0, &fs.PathError{Op: "read marks of", Path: f.Name(), Err: err}
	}
	return flags, nil
}

func setFlags(f *os.File, flags uint32) error {
	if err := unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags)); err != nil {
		return &fs.PathError{Op: "set marks of", Path: f.Name(), Err: err}
	}
	return nil
}
