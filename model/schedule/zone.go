package schedule

import (
	_ "embed"
	"encoding/binary"
	"fmt"
	"strings"
	"time"
)

// zoneinfo is IANA's time zone database, which is in the public domain. time.LoadLocation would prefer the machine's
// files, even with time/tzdata. Nodes could then disagree about a name or the time of a run.
//
//go:generate install -m 644 $GOROOT/lib/time/zoneinfo.zip .
//go:embed zoneinfo.zip
var zoneinfo string

// allZoneFiles yields the name and data of each time zone. The embedded archive is not compressed, so this only skips from header to header;
// archive/zip would build an index in every iteration of the agent's loop.
func allZoneFiles(yield func(name, data string) bool) {
	const signature, dataSizeAt, nameSizeAt, extraSizeAt, nameAt = "PK\x03\x04", 18, 26, 28, 30
	for rest := zoneinfo; strings.HasPrefix(rest, signature); {
		header := []byte(rest[:nameAt])
		extraAt := nameAt + int(binary.LittleEndian.Uint16(header[nameSizeAt:]))
		dataAt := extraAt + int(binary.LittleEndian.Uint16(header[extraSizeAt:]))
		end := dataAt + int(binary.LittleEndian.Uint32(header[dataSizeAt:]))
		if !yield(rest[nameAt:extraAt], rest[dataAt:end]) {
			return
		}
		rest = rest[end:]
	}
}

// ZoneNames returns the names of all time zones that Zone accepts.
func ZoneNames() (names []string) {
	for name := range allZoneFiles {
		names = append(names, name)
	}
	return names
}

// Zone returns the time zone with an IANA name, such as "Europe/Berlin".
func Zone(name string) (*time.Location, error) {
	for known, data := range allZoneFiles {
		if known == name {
			return time.LoadLocationFromTZData(name, []byte(data))
		}
	}
	return nil, fmt.Errorf("there is no time zone %q", name)
}
