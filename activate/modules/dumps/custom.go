package dumps

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/isonomia-mesh/isonomia/model/types"
)

// pg_dump's custom format has a header, a table of contents, and a block for each entry with data.
//
//	number  a byte for its sign, and as many bytes as the header says, the lowest first
//	text    a number for its length (-1: none), and the bytes
//	block   a byte for its kind, the number of its entry, and texts up to an empty one. Large objects repeat the
//	        texts, each time after their id, up to the id 0
const (
	pgCustomDumpMagic  = "PGDMP"
	pgCustomFormatCode = 1

	rowsBlock, largeObjectsBlock = 1, 3
	entryWithoutData             = 3 // the data state of an entry that has no data block

	maxTOCEntries    = 10_000_000
	maxKeptTextBytes = 64 // the reader keeps this much of each string in a dump, and skips the rest

	convertToSQLHint = "Convert the dump to SQL, and import the SQL file: pg_restore --create --file=dump.sql FILE."
)

// Minor versions of pg_dump's custom format.
const (
	oldestFormatVersion            = 12 // written by PostgreSQL 9.0
	formatWithTableMethod          = 14
	formatWithCompressionAlgorithm = 15
	formatWithRelKind              = 16
)

// minPostgresMajorByFormat maps the newer format versions to the first PostgreSQL major version that can read them.
var minPostgresMajorByFormat = map[byte]int{formatWithCompressionAlgorithm: 16, formatWithRelKind: 17}

// pgCustomDumpReader reads pg_dump's custom format. It keeps its first error, after which all reads return zeros.
type pgCustomDumpReader struct {
	in                  *bufio.Reader
	err                 error
	minor               byte
	intSize, offsetSize int
}

func (r *pgCustomDumpReader) recordError(err error) {
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	r.err = cmp.Or(r.err, err)
}

func (r *pgCustomDumpReader) readByte() byte {
	if r.err != nil {
		return 0
	}
	b, err := r.in.ReadByte()
	r.recordError(err)
	return b
}

func (r *pgCustomDumpReader) skipBytes(n int) {
	if r.err == nil {
		_, err := r.in.Discard(n)
		r.recordError(err)
	}
}

func (r *pgCustomDumpReader) readNumber() (n int64) {
	negative := r.readByte() != 0
	for i := range r.intSize {
		n |= int64(r.readByte()) << (8 * i)
	}
	if negative {
		return -n
	}
	return n
}

// readText reads a length-prefixed text, and returns its first maxKeptTextBytes and its full length.
func (r *pgCustomDumpReader) readText() (start string, length int64) {
	if length = r.readNumber(); length <= 0 || r.err != nil {
		return "", length
	}
	kept, _ := r.in.Peek(int(min(length, maxKeptTextBytes))) // a read error is ignored here, because skipping the bytes reports it again
	start = string(kept)
	for rest := length; rest > 0 && r.err == nil; rest -= HeadBytes {
		r.skipBytes(int(min(rest, HeadBytes)))
	}
	return start, length
}

func (r *pgCustomDumpReader) skipStrings(n int) {
	for range n {
		r.readText()
	}
}

func (c *uploadChecker) checkPgCustomDump(from io.Reader) error {
	const sizeOfInt, dateFields = 4, 7
	r := &pgCustomDumpReader{in: bufio.NewReaderSize(from, HeadBytes)}
	r.skipBytes(len(pgCustomDumpMagic))
	major, minor, _ := r.readByte(), r.readByte(), r.readByte()
	r.minor, r.intSize, r.offsetSize = minor, int(r.readByte()), int(r.readByte())
	switch format := r.readByte(); {
	case r.err != nil:
		return r.err
	case major != 1 || minor < oldestFormatVersion || minor > formatWithRelKind || r.intSize != sizeOfInt || format != pgCustomFormatCode:
		return &Refusal{fmt.Sprintf("the dump has version %d.%d of pg_dump's format %d, which this release of Isonomia does not know", major, minor, format), convertToSQLHint}
	case c.Newest != 0 && minPostgresMajorByFormat[minor] > c.Newest:
		return &Refusal{fmt.Sprintf("reading the dump requires PostgreSQL %d, but the service's node has %d", minPostgresMajorByFormat[minor], c.Newest), convertToSQLHint}
	case minor >= formatWithCompressionAlgorithm:
		r.readByte()
	default:
		r.readNumber()
	}
	for range dateFields {
		r.readNumber()
	}
	r.readText() // skip the database's name
	version, _ := r.readText()
	r.readText() // skip pg_dump's own version
	awaited, has := r.readTableOfContents()
	r.readDataBlocks(awaited)
	return cmp.Or(r.err, has.refuseIfDataOnly(), c.checkSourceVersion(types.ProductPostgreSQL, version))
}

// readTableOfContents reads the table of contents, and returns the ids of the entries that have data.
func (r *pgCustomDumpReader) readTableOfContents() (withData map[int64]bool, has dumpContents) {
	withData = map[int64]bool{}
	count := r.readNumber()
	if count < 0 || count > maxTOCEntries {
		r.recordError(fmt.Errorf("the dump's table of contents has an invalid number of entries (%d)", count))
	}
	for ; count > 0 && r.err == nil; count-- {
		id := r.readNumber()
		r.readNumber()   // skip the flag that says whether the entry has data
		r.skipStrings(3) // skip the entry's catalog, its OID in that catalog, and its name
		kind, _ := r.readText()
		has.recordEntryKind(kind)
		r.readNumber()   // skip the section (pre-data, data or post-data) of the entry
		r.skipStrings(5) // skip the entry's CREATE, DROP and COPY statements, schema and tablespace
		if r.minor >= formatWithTableMethod {
			r.readText()
		}
		if r.minor >= formatWithRelKind {
			r.readNumber()
		}
		r.skipStrings(2) // skip the entry's owner, and an obsolete flag
		for length := int64(0); length >= 0 && r.err == nil; {
			_, length = r.readText() // skip the ID of an entry that this entry depends on
		}
		if r.readByte() != entryWithoutData {
			withData[id] = true
		}
		r.skipBytes(r.offsetSize)
	}
	return withData, has
}

// readDataBlocks reads past the data blocks of all awaited entries, and fails on any other block.
func (r *pgCustomDumpReader) readDataBlocks(awaited map[int64]bool) {
	for len(awaited) > 0 && r.err == nil {
		kind, id := r.readByte(), r.readNumber()
		switch {
		case awaited[id] && kind == rowsBlock:
			r.skipDataChunks()
		case awaited[id] && kind == largeObjectsBlock:
			for r.readNumber() != 0 && r.err == nil {
				r.skipDataChunks()
			}
		default:
			r.recordError(errors.New("the dump has data that belongs to no entry in its table of contents"))
		}
		delete(awaited, id)
	}
}

func (r *pgCustomDumpReader) skipDataChunks() {
	for length := int64(1); length > 0 && r.err == nil; {
		_, length = r.readText()
	}
}
