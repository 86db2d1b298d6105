package redis

import (
	"bufio"
	"encoding/binary"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// rdbHeader holds the metadata that precedes the first key of an RDB file. Fields that the file lacks are zero.
type rdbHeader struct {
	server string    // the server that wrote the file, such as "redis 7.0.15"
	began  time.Time // when the save began, to the second
	memory int64     // bytes that the server used
	keys   int64     // number of keys in the first non-empty database
}

// Sizes and opcodes in the header of an RDB file.
const (
	rdbMagicSize      = 9 // the length of the magic string, such as REDIS0010 or VALKEY080
	rdbOpcodeFunction = 0xf5
	rdbOpcodeAuxField = 0xfa
	rdbOpcodeKeyCount = 0xfb
	opDatabase        = 0xfe

	maxHeaderBytes = 1 << 20
)

// readHeaderInDir returns the header of the RDB file in dir. It ignores damage, which examine reports.
func readHeaderInDir(dir string) rdbHeader {
	f, _, err := statedir.Open(filepath.Join(dir, rdbFile))
	if err != nil {
		return rdbHeader{}
	}
	defer f.Close()
	return readHeader(f)
}

// readHeader parses an RDB header, and stops at the first unknown opcode.
func readHeader(from io.Reader) (h rdbHeader) {
	r := &rdbReader{in: bufio.NewReader(io.LimitReader(from, maxHeaderBytes))}
	r.readBytes(rdbMagicSize)
	for !r.failed {
		switch r.readBytes(1)[0] {
		case rdbOpcodeAuxField:
			if name, value := r.readString(), r.readString(); !r.failed {
				h.setAuxField(name, value)
			}
		case rdbOpcodeFunction:
			r.readString()
		case opDatabase:
			r.readLength(r.readBytes(1)[0])
		case rdbOpcodeKeyCount:
			h.keys = int64(r.readLength(r.readBytes(1)[0]))
			return h
		default:
			return h
		}
	}
	return h
}

func (h *rdbHeader) setAuxField(name, value string) {
	n, _ := strconv.ParseInt(value, 10, 64)
	switch name {
	case "redis-ver", "valkey-ver":
		h.server = strings.TrimSuffix(name, "-ver") + " " + types.FindVersion(value)
	case "ctime":
		h.began = time.Unix(n, 0)
	case "used-mem":
		h.memory = n
	}
}

type rdbReader struct {
	in     *bufio.Reader
	failed bool // true once the input has ended, or has an unknown encoding
}

func (r *rdbReader) readBytes(n uint32) []byte {
	b := make([]byte, min(n, maxHeaderBytes))
	if _, err := io.ReadFull(r.in, b); err != nil {
		r.failed = true
	}
	return b
}

// readLength reads a number of 6, 14 or 32 bits. The two high bits of its first byte say which.
func (r *rdbReader) readLength(first byte) uint32 {
	switch {
	case first < 0x40:
		return uint32(first)
	case first < 0x80:
		return uint32(first&0x3f)<<8 | uint32(r.readBytes(1)[0])
	case first == 0x80:
		return binary.BigEndian.Uint32(r.readBytes(4))
	}
	r.failed = true
	return 0
}

// readString reads a string, which may be stored as an integer of 1, 2 or 4 bytes. It treats the integer as unsigned.
func (r *rdbReader) readString() string {
	first := r.readBytes(1)[0]
	if first < 0xc0 || first > 0xc2 {
		return string(r.readBytes(r.readLength(first)))
	}
	return strconv.FormatUint(uint64(binary.LittleEndian.Uint32(append(r.readBytes(1<<(first&3)), 0, 0, 0))), 10)
}
