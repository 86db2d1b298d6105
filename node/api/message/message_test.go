package message

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

func TestPrepare(t *testing.T) {
	shop := label.Set{Compose: true, Services: map[string]string{"volume-db-data": label.Volume("db_data")}}
	labelsOf := func(system string) label.Set { return map[string]label.Set{"shop": shop}[system] }
	for _, c := range []struct {
		reader        Reader
		written, want string
	}{
		{Reader{System: "shop", Labels: shop}, "the state of volume-db-data is lost; see isonomia restore volume-db-data@3",
			"the data of volume db_data is lost; see isonomia restore --system shop db_data@3"},
		{Reader{LabelsOf: labelsOf}, "no backup of shop/volume-db-data, lab/volume-db-data", "no backup of shop/db_data, lab/volume-db-data"},
		{Reader{LabelsOf: labelsOf}, "volume-db-data (system shop) is in /state/shop/volume-db-data", "volume db_data (system shop) is in /state/shop/volume-db-data"},
	} {
		if got := c.reader.Prepare(c.written); got != c.want || c.reader.Prepare(got) != got {
			t.Errorf("%q is shown as %q and then %q, want %q", c.written, got, c.reader.Prepare(got), c.want)
		}
	}
}
