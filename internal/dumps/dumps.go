// Package dumps recognises what pg_dump and mysqldump write, and refuses a file that is wrong or incomplete while it is uploaded.
// It is no security barrier: the modules load a dump without rights beyond its database.
package dumps

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"path"

	"github.com/isonomia-mesh/isonomia/model/types"
)

// The files by which a module knows the kind of a payload.
const (
	PlainFile        = "dump.sql"
	CustomFile       = "dump.custom" // of pg_dump --format=custom
	PostgreSQLExport = "database.json"
	MySQLExport      = "definitions.json"
)

// HeadBytes is how much of a file's start tells its kind.
const HeadBytes = 64 << 10

const (
	gzipMagic = "\x1f\x8b"
	dumpAgain = "Dump the database again, and check that the program succeeds."
)

// Target is the database for which a file is meant.
type Target struct {
	Type   string // types.PostgreSQL or types.MySQL
	Server string // product and version; "": unknown
	// Newest is the major version of the newest programs of PostgreSQL on its node; 0: unknown.
	Newest int
	Locale string // of its settings
}

// Takes reports whether services of a type take dumps.
func Takes(typ string) bool { return typ == types.PostgreSQL || typ == types.MySQL }

// Refusal says what is wrong with a file, and what to do.
type Refusal struct{ Why, Hint string }

func (r *Refusal) Error() string { return r.Why }

// Store keeps an upload. It is the content of a payload's only file, or a tar archive if file is "".
type Store func(file string, content io.Reader) error

// Receive passes an upload to store, without its gzip, and checks it meanwhile. After an error, what was stored must not be used.
func Receive(upload io.Reader, to Target, store Store) (warnings []string, err error) {
	in := bufio.NewReaderSize(upload, HeadBytes)
	if magic, _ := in.Peek(len(gzipMagic)); string(magic) == gzipMagic { // a later read gets the error
		plain, err := gzip.NewReader(in)
		if err != nil {
			return nil, damaged(err)
		}
		in = bufio.NewReaderSize(plain, HeadBytes)
	}
	head, err := in.Peek(HeadBytes)
	if err != nil && err != io.EOF {
		return nil, damaged(err)
	}
	c := &check{Target: to}
	file, inspect, err := c.choose(head)
	if err != nil {
		return nil, err
	}
	r, w := io.Pipe()
	stored := make(chan error, 1)
	go func() {
		err := store(file, r)
		if err == nil { // a tar archive may be padded
			_, err = io.Copy(io.Discard, r)
		}
		r.CloseWithError(err)
		stored <- err
	}()
	passed := &passing{from: in, to: w}
	if err = inspect(passed); err == nil {
		_, err = io.Copy(io.Discard, passed) // gzip has its checksum at the end
	}
	w.CloseWithError(err)
	if storeErr := <-stored; err == nil || passed.refused {
		return c.warnings, storeErr
	}
	return nil, damaged(err)
}

// passing is an io.TeeReader that remembers whether its writer has failed.
type passing struct {
	from    io.Reader
	to      io.Writer
	refused bool
}

func (p *passing) Read(b []byte) (int, error) {
	n, err := p.from.Read(b)
	if _, failed := p.to.Write(b[:n]); failed != nil {
		p.refused = true
		return n, failed
	}
	return n, err
}

func damaged(err error) error {
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return refusal
	}
	return &Refusal{fmt.Sprintf("the dump file is damaged or cut off: %v", err), dumpAgain}
}

// check is the inspection of one upload.
type check struct {
	Target
	warnings []string
}

// choose returns the name under which a file is stored, and its inspection.
func (c *check) choose(head []byte) (file string, inspect func(io.Reader) error, err error) {
	_, notTar := tar.NewReader(bytes.NewReader(head)).Next()
	switch {
	case len(head) == 0:
		return "", nil, &Refusal{"the file is empty", dumpAgain}
	case bytes.HasPrefix(head, []byte(customMagic)):
		return CustomFile, c.custom, c.suits(types.PostgreSQL)
	case notTar == nil:
		return "", c.archive, nil
	case dialectOf(head) != nil:
		return PlainFile, c.script, nil
	}
	return "", nil, &Refusal{"the file is neither a tar archive nor a dump by " + programs[c.Type],
		"Give a dump as that program writes it, uncompressed or compressed with gzip. Decompress other formats first, for example in a pipe. Put other SQL into a tar archive, as " + PlainFile + "."}
}

var programs = map[string]string{types.PostgreSQL: "pg_dump", types.MySQL: "mysqldump"}

// suits refuses a file that is for a service of another type.
func (c *check) suits(typ string) error {
	if typ == c.Type {
		return nil
	}
	return &Refusal{fmt.Sprintf("the file is for a %s, and the service is a %s", typ, c.Type), "Specify another service, or give a dump made by " + programs[c.Type] + "."}
}

// archive inspects a tar archive: an export, or one with a dump.
func (c *check) archive(r io.Reader) error {
	members, known, byPgDump := tar.NewReader(r), false, false
	for {
		h, err := members.Next()
		if err == io.EOF {
			break
		} else if err != nil {
			return err
		}
		switch path.Clean(h.Name) {
		case PostgreSQLExport:
			known, err = true, c.suits(types.PostgreSQL)
		case MySQLExport:
			known, err = true, c.suits(types.MySQL)
		case CustomFile:
			if known, err = true, c.suits(types.PostgreSQL); err == nil {
				err = c.custom(members)
			}
		case PlainFile:
			known, err = true, c.script(members)
		case "toc.dat":
			byPgDump = true
		}
		if err != nil {
			return err
		}
	}
	switch {
	case known:
		return nil
	case byPgDump:
		return &Refusal{"the archive is in pg_dump's format tar or directory", convert}
	}
	return &Refusal{"the archive has neither an export of a database nor " + PlainFile, "Give the dump itself, or an archive that isonomia snapshots export has written."}
}
