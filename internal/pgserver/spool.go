package pgserver

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
)

const (
	spoolName   = "spool"
	spoolScript = "spool.sh"
	// archiveCommand runs in PGDATA.
	archiveCommand = "exec /bin/sh ../conf/" + spoolScript + " %p %f"
)

// spoolProgram durably copies a segment to spool/LINEAGE-NAME, without the agent. If the spool has a quarter of the disk, or
// more than is free, it is emptied: a gap in the archive is better than a server that stops.
const spoolProgram = `set -eu
PATH=$PATH:/usr/bin:/bin
case $2 in *.*) exit 0 ;; esac
read -r lineage < ` + lineageFile + `
from=$1 spool=../` + spoolName + `
to=$spool/$lineage-$2
set -- $(du -sk $spool 2>/dev/null) $(stat -f -c '%S %b %a' $spool)
if [ $(($1 * 1024 / $3)) -gt $(($4 / 4 < $5 ? $4 / 4 : $5)) ]; then
	echo "the spool of WAL is full, and is emptied: the archive will have a gap" >&2
	find $spool -type f -delete
fi
cp --sparse=always "$from" $spool/next 2>/dev/null || cp "$from" $spool/next
sync $spool/next
mv $spool/next "$to"
sync $spool
`

// Spool returns the directory of the WAL that is not known to be archived.
func (l Layout) Spool() string { return filepath.Join(string(l), spoolName) }

func (s Server) prepareSpool() error {
	return errors.Join(s.OwnDir(s.Spool()), s.WriteConf(spoolScript, spoolProgram))
}

func (l Layout) spooled(lineage string, g segment) string {
	return filepath.Join(l.Spool(), lineage+"-"+g.String())
}

func (l Layout) hasSpooled(lineage string, g segment) bool {
	_, err := os.Lstat(l.spooled(lineage, g))
	return err == nil
}

// PruneSpool removes the segments of other lineages, and those up to the one that archived names for the data's lineage. It
// returns how many are left.
func (l Layout) PruneSpool(archived func(lineage string) string) (left int, err error) {
	files, err := os.ReadDir(l.Spool()) // before the lineage is read, which a restore may change
	if err != nil || len(files) == 0 {
		return 0, err
	}
	lineage, err := l.Lineage()
	if err != nil {
		return 0, err
	}
	last := archived(lineage)
	for _, f := range files {
		switch of, name, whole := strings.Cut(f.Name(), "-"); {
		case !whole:
		case of == lineage && name > last:
			left++
		default:
			err = errors.Join(err, os.RemoveAll(filepath.Join(l.Spool(), f.Name())))
		}
	}
	return left, err
}
