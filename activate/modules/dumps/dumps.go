// Package dumps recognises the output of pg_dump and mysqldump, and rejects an unsuitable or incomplete file while it is uploaded. It is not a
// security barrier: the modules load a dump without any rights beyond its database.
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

// The file names by which a database module recognises the format of an import.
const (
	PlainFile        = "dump.sql"
	CustomFile       = "dump.custom" // output of pg_dump --format=custom
	PostgreSQLExport = "database.json"
	MySQLExport      = "definitions.json"
)

// HeadBytes is how many bytes at the start of a file are used to recognise its format.
const HeadBytes = 64 << 10

const (
	gzipMagic     = "\x1f\x8b"
	dumpAgainHint = "Dump the database again, and check that the program succeeds."
)

// Target describes the database into which a file is to be imported.
type Target struct {
	Type   string // types.PostgreSQL or types.MySQL
	Server string // the server's product and version; empty if unknown
	// Newest is the newest PostgreSQL major version installed on the database's node, or 0 if unknown.
	Newest int
	Locale string // the locale from the database service's settings
}

// Takes reports whether a dump can be imported into services of the given type.
func Takes(typ string) bool { return typ == types.PostgreSQL || typ == types.MySQL }

// Refusal is the error for a rejected file. It says what is wrong, and what the user should do.
type Refusal struct{ Why, Hint string }

func (r *Refusal) Error() string { return r.Why }

// Store saves an upload. content is the single file with the given name, or a tar archive if file is "".
type Store func(file string, content io.Reader) error

// Receive passes an upload to store, decompressing gzip and validating it on the way. After an error, the stored data must not be used.
func Receive(upload io.Reader, to Target, store Store) (warnings []string, err error) {
	in := bufio.NewReaderSize(upload, HeadBytes)
	if magic, _ := in.Peek(len(gzipMagic)); string(magic) == gzipMagic { // a read error is ignored here, because a later read reports it again
		plain, err := gzip.NewReader(in)
		if err != nil {
			return nil, asDamagedFileRefusal(err)
		}
		in = bufio.NewReaderSize(plain, HeadBytes)
	}
	head, err := in.Peek(HeadBytes)
	if err != nil && err != io.EOF {
		return nil, asDamagedFileRefusal(err)
	}
	c := &uploadChecker{Target: to}
	file, inspect, err := c.detectFormat(head)
	if err != nil {
		return nil, err
	}
	r, w := io.Pipe()
	stored := make(chan error, 1)
	go func() {
		err := store(file, r)
		if err == nil { // read to the end, because a tar archive may be padded
			_, err = io.Copy(io.Discard, r)
		}
		r.CloseWithError(err)
		stored <- err
	}()
	passed := &teeReader{from: in, to: w}
	if err = inspect(passed); err == nil {
		_, err = io.Copy(io.Discard, passed) // read to the end, where gzip has its checksum
	}
	w.CloseWithError(err)
	if storeErr := <-stored; err == nil || passed.refused {
		return c.warnings, storeErr
	}
	return nil, asDamagedFileRefusal(err)
}

type teeReader struct {
	from    io.Reader
	to      io.Writer
	refused bool
}

func (p *teeReader) Read(b []byte) (int, error) {
	n, err := p.from.Read(b)
	if _, failed := p.to.Write(b[:n]); failed != nil {
		p.refused = true
		return n, failed
	}
	return n, err
}

func asDamagedFileRefusal(err error) error {
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return refusal
	}
	return &Refusal{fmt.Sprintf("the dump file is damaged or cut off: %v", err), dumpAgainHint}
}

type uploadChecker struct {
	Target
	warnings []string
}

// detectFormat recognises a file by its first bytes. It returns the name to store it under, and the function that validates it.
func (c *uploadChecker) detectFormat(head []byte) (file string, inspect func(io.Reader) error, err error) {
	_, notTar := tar.NewReader(bytes.NewReader(head)).Next()
	switch {
	case len(head) == 0:
		return "", nil, &Refusal{"the file is empty", dumpAgainHint}
	case bytes.HasPrefix(head, []byte(pgCustomDumpMagic)):
		return CustomFile, c.checkPgCustomDump, c.checkServiceType(types.PostgreSQL)
	case notTar == nil:
		return "", c.checkArchive, nil
	case detectDumpDialect(head) != nil:
		return PlainFile, c.checkSQLScript, nil
	}
	return "", nil, &Refusal{"the file is neither a tar archive nor a dump by " + dumpProgramByType[c.Type],
		"Give a dump as that program writes it, uncompressed or compressed with gzip. Decompress other formats first, for example in a pipe. Put other SQL into a tar archive, as " + PlainFile + "."}
}

var dumpProgramByType = map[string]string{types.PostgreSQL: "pg_dump", types.MySQL: "mysqldump"}

func (c *uploadChecker) checkServiceType(typ string) error {
	if typ == c.Type {
		return nil
	}
	return &Refusal{fmt.Sprintf("the file is for a %s, and the service is a %s", typ, c.Type), "Specify another service, or give a dump made by " + dumpProgramByType[c.Type] + "."}
}

// checkArchive validates a tar archive, which must contain a database export or a dump.
func (c *uploadChecker) checkArchive(r io.Reader) error {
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
			known, err = true, c.checkServiceType(types.PostgreSQL)
		case MySQLExport:
			known, err = true, c.checkServiceType(types.MySQL)
		case CustomFile:
			if known, err = true, c.checkServiceType(types.PostgreSQL); err == nil {
				err = c.checkPgCustomDump(members)
			}
		case PlainFile:
			known, err = true, c.checkSQLScript(members)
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
		return &Refusal{"the archive is in pg_dump's format tar or directory", convertToSQLHint}
	}
	return &Refusal{"the archive has neither an export of a database nor " + PlainFile, "Give the dump itself, or an archive that isonomia snapshots export has written."}
}
