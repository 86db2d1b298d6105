package redis

import (
	"bufio"
	"encoding/binary"
	"io"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// header is what an RDB file says before its first key. What it does not say is zero.
type header struct {
	server string    // that wrote it, as "redis 7.0.15"
	began  time.Time // its save, to the second
	memory int64     // bytes that the server used
	keys   int64     // of the first database that has any
}

// The parts of an RDB file's beginning.
const (
	magicSize  = 9 // REDIS0010 or VALKEY080
	opFunction = 0xf5
	opField    = 0xfa
	opKeyCount = 0xfb
	opDatabase = 0xfe

	maxHeader = 1 << 20 // bytes
)

// headerOf returns the header of the dataset in dir. Damage is for examine to find.
func headerOf(dir string) header {
	f, _, err := statedir.Open(filepath.Join(dir, rdbFile))
	if err != nil {
		return header{}
	}
	defer f.Close()
	return readHeader(f)
}

// readHeader reads up to the first thing that it does not know.
func readHeader(from io.Reader) (h header) {
	r := &rdbReader{in: bufio.NewReader(io.LimitReader(from, maxHeader))}
	r.take(magicSize)
	for !r.lost {
		switch r.take(1)[0] {
		case opField:
			if name, value := r.text(), r.text(); !r.lost {
				h.set(name, value)
			}
		case opFunction:
			r.text()
		case opDatabase:
			r.length(r.take(1)[0])
		case opKeyCount:
			h.keys = int64(r.length(r.take(1)[0]))
			return h
		default:
			return h
		}
	}
	return h
}

func (h *header) set(name, value string) {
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
	in   *bufio.Reader
	lost bool // the input has ended, or has an encoding that is not known here
}

func (r *rdbReader) take(n uint32) []byte {
	b := make([]byte, min(n, maxHeader))
	if _, err := io.ReadFull(r.in, b); err != nil {
		r.lost = true
	}
	return b
}

// length reads a number of 6, 14 or 32 bits. The two high bits of its first byte say which.
func (r *rdbReader) length(first byte) uint32 {
	switch {
	case first < 0x40:
		return uint32(first)
	case first < 0x80:
		return uint32(first&0x3f)<<8 | uint32(r.take(1)[0])
	case first == 0x80:
		return binary.BigEndian.Uint32(r.take(4))
	}
	r.lost = true
	return 0
}

// text reads a string, which may be stored as an integer of 1, 2 or 4 bytes. None of interest is negative.
func (r *rdbReader) text() string {
	first := r.take(1)[0]
	if first < 0xc0 || first > 0xc2 {
		return string(r.take(r.length(first)))
	}
	return strconv.FormatUint(uint64(binary.LittleEndian.Uint32(append(r.take(1<<(first&3)), 0, 0, 0))), 10)
}
