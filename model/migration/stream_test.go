package migration

import (
	"io"
	"strings"
	"testing"
	"testing/fstest"
)

func TestStreamOfALargeFile(t *testing.T) {
	t.Parallel()
	up := "SELECT 1; --" + strings.Repeat("x", largeTextThresholdBytes) + "\n"
	for stored, want := range map[string]string{up: up, up + "-- migrate:down\nDROP TABLE t;\n": up + "\n\n"} {
		f := &Folder{pkg: Package{Files: fstest.MapFS{"1.sql": {Data: []byte(stored)}}, Dialect: PostgreSQL}}
		err := f.Stream(File{Path: "1.sql"}, func(r io.Reader) error {
			var got strings.Builder
			_, err := io.Copy(&got, r)
			if _, held := r.(*strings.Reader); got.String() != want || held == (stored == want) {
				t.Errorf("%d of %d bytes, held in memory: %v", got.Len(), len(want), held)
			}
			return err
		})
		if err != nil {
			t.Error(err)
		}
	}
}
