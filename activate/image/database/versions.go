package database

import (
	"fmt"
	"strconv"

	"github.com/isonomia-mesh/isonomia/internal/startup"
)

// Files returns the beginning of a file in a volume, given the path at which the server would see it. It returns "" for a missing file.
type Files func(path string) string

// CheckData returns an error if the server's version is known to be unable to open the data. The version comes from the image's environment.
func (s Server) CheckData(files Files) error {
	why := engines[s.Engine].reasonCannotOpenData(s, files)
	if why == "" {
		return nil
	}
	return fmt.Errorf("the service's image cannot open its data: %s. Keep the image that wrote the data, or load a dump of the data into a new volume. "+
		"If the image converts the data itself, set the service's database to none (in a Compose file, x-isonomia: {database: none})", why)
}

// majorMinorVersion is the first two numbers of a version. The zero value is unknown.
type majorMinorVersion struct{ major, minor int }

var majorMinorPattern = startup.LazyRegexp(`^(?:\d:)?(\d{1,3})(?:\.(\d{1,3}))?`) // the pattern skips an epoch such as "1:", with which Debian's versions begin

func parseMajorMinor(version string) (s majorMinorVersion) {
	if found := majorMinorPattern().FindStringSubmatch(version); found != nil {
		s.major, _ = strconv.Atoi(found[1])
		s.minor, _ = strconv.Atoi(found[2])
	}
	return s
}

func (s majorMinorVersion) isKnown() bool { return s.major > 0 }

func (s majorMinorVersion) isOlderThan(other majorMinorVersion) bool {
	return s.isKnown() && (s.major < other.major || s.major == other.major && s.minor < other.minor)
}

func (s majorMinorVersion) String() string {
	if s.minor == 0 {
		return strconv.Itoa(s.major)
	}
	return fmt.Sprintf("%d.%d", s.major, s.minor)
}
