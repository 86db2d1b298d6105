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
	customMagic  = "PGDMP"
	customFormat = 1

	rowsBlock, largeObjectsBlock = 1, 3
	withoutData                  = 3 // the state of an entry

	maxEntries = 10_000_000
	keptText   = 64 // bytes; the rest of a text is skipped

	convert = "Convert the dump to SQL, and import the SQL file: pg_restore --create --file=dump.sql FILE."
)

// Minor versions of the format.
const (
	oldestFormat    = 12 // of PostgreSQL 9.0
	withTableMethod = 14
	withAlgorithm   = 15
	withRelKind     = 16
)

// readers has the first major version that reads a minor version of the format, where not every supported one does.
var readers = map[byte]int{withAlgorithm: 16, withRelKind: 17}

// customReader keeps its first error, after which it reads zeros.
type customReader struct {
	in                  *bufio.Reader
	err                 error
	minor               byte
	intSize, offsetSize int
}

func (r *customReader) fail(err error) {
	if err == io.EOF {
		err = io.ErrUnexpectedEOF
	}
	r.err = cmp.Or(r.err, err)
}

func (r *customReader) byte() byte {
	if r.err != nil {
		return 0
	}
	b, err := r.in.ReadByte()
	r.fail(err)
	return b
}

func (r *customReader) skip(n int) {
	if r.err == nil {
		_, err := r.in.Discard(n)
		r.fail(err)
	}
}

func (r *customReader) number() (n int64) {
	negative := r.byte() != 0
	for i := range r.intSize {
		n |= int64(r.byte()) << (8 * i)
	}
	if negative {
		return -n
	}
	return n
}

// text returns the start of one, and its length.
func (r *customReader) text() (start string, length int64) {
	if length = r.number(); length <= 0 || r.err != nil {
		return "", length
	}
	kept, _ := r.in.Peek(int(min(length, keptText))) // skip gets the error
	start = string(kept)
	for rest := length; rest > 0 && r.err == nil; rest -= HeadBytes {
		r.skip(int(min(rest, HeadBytes)))
	}
	return start, length
}

func (r *customReader) skipTexts(n int) {
	for range n {
		r.text()
	}
}

// custom inspects a dump in that format.
func (c *check) custom(from io.Reader) error {
	const sizeOfInt, dateFields = 4, 7
	r := &customReader{in: bufio.NewReaderSize(from, HeadBytes)}
	r.skip(len(customMagic))
	major, minor, _ := r.byte(), r.byte(), r.byte()
	r.minor, r.intSize, r.offsetSize = minor, int(r.byte()), int(r.byte())
	switch format := r.byte(); {
	case r.err != nil:
		return r.err
	case major != 1 || minor < oldestFormat || minor > withRelKind || r.intSize != sizeOfInt || format != customFormat:
		return &Refusal{fmt.Sprintf("the dump has version %d.%d of pg_dump's format %d, which this release of Isonomia does not know", major, minor, format), convert}
	case c.Newest != 0 && readers[minor] > c.Newest:
		return &Refusal{fmt.Sprintf("reading the dump requires PostgreSQL %d, but the service's node has %d", readers[minor], c.Newest), convert}
	case minor >= withAlgorithm:
		r.byte()
	default:
		r.number()
	}
	for range dateFields {
		r.number()
	}
	r.text() // the database's name
	version, _ := r.text()
	r.text() // that of pg_dump
	awaited, has := r.entries()
	r.blocks(awaited)
	return cmp.Or(r.err, has.refusal(), c.comesFrom(types.ProductPostgreSQL, version))
}

// entries reads the table of contents, and returns the numbers of those with data.
func (r *customReader) entries() (withData map[int64]bool, has contents) {
	withData = map[int64]bool{}
	count := r.number()
	if count < 0 || count > maxEntries {
		r.fail(fmt.Errorf("the dump's table of contents has an invalid number of entries (%d)", count))
	}
	for ; count > 0 && r.err == nil; count-- {
		id := r.number()
		r.number()     // whether it has data
		r.skipTexts(3) // its catalog, its id there, and its name
		kind, _ := r.text()
		has.add(kind)
		r.number()     // its section
		r.skipTexts(5) // statements to create, drop and copy it; its schema and tablespace
		if r.minor >= withTableMethod {
			r.text()
		}
		if r.minor >= withRelKind {
			r.number()
		}
		r.skipTexts(2) // its owner, and an obsolete flag
		for length := int64(0); length >= 0 && r.err == nil; {
			_, length = r.text() // a dependency
		}
		if r.byte() != withoutData {
			withData[id] = true
		}
		r.skip(r.offsetSize)
	}
	return withData, has
}

// blocks reads the data of the entries that are awaited.
func (r *customReader) blocks(awaited map[int64]bool) {
	for len(awaited) > 0 && r.err == nil {
		kind, id := r.byte(), r.number()
		switch {
		case awaited[id] && kind == rowsBlock:
			r.chunks()
		case awaited[id] && kind == largeObjectsBlock:
			for r.number() != 0 && r.err == nil {
				r.chunks()
			}
		default:
			r.fail(errors.New("the dump has data that belongs to no entry in its table of contents"))
		}
		delete(awaited, id)
	}
}

func (r *customReader) chunks() {
	for length := int64(1); length > 0 && r.err == nil; {
		_, length = r.text()
	}
}
