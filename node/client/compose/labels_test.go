package compose

import (
	"maps"
	"testing"
)

func TestLabels(t *testing.T) {
	t.Parallel()
	yaml := web + "    volumes: ['db_data:/db', './LocalSettings.php:/s.php:ro', './data/images:/images', './data/images/thumb:/thumb']\nvolumes: {db_data: }"
	got := load(t, yaml, files{"LocalSettings.php": "x", "data/images/logo": "x"}).Translate(nil).Source.Labels
	want := map[string]string{"volume-db-data": "volume db_data", "files-localsettings-php": "mount ./LocalSettings.php", "dir-data-images": "mount ./data/images"}
	if !maps.Equal(got, want) {
		t.Errorf("the labels are %v", got)
	}
}
