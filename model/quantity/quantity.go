// Package quantity parses and formats amounts of resources, such as "512MiB" or "0.5".
package quantity

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Amounts of resources are whole thousandths, so that half a core has an amount, too.
const (
	Milli     = 1000
	maxAmount = 1 << 50 // in units: a pebibyte
)

// units are those that may follow a number.
var units = []struct {
	suffix string
	factor float64
}{
	{"KiB", 1 << 10}, {"MiB", 1 << 20}, {"GiB", 1 << 30}, {"TiB", 1 << 40},
	{"kB", 1e3}, {"KB", 1e3}, {"MB", 1e6}, {"GB", 1e9}, {"TB", 1e12},
	{"Ki", 1 << 10}, {"Mi", 1 << 20}, {"Gi", 1 << 30}, {"Ti", 1 << 40}, {"B", 1},
}

// Parse reads a number such as "512MiB", "2" or "0.5", and returns thousandths. The number is not negative; a
// unit of bytes is optional.
func Parse(text string) (int64, error) {
	number, factor := strings.TrimSpace(text), 1.0
	for _, u := range units {
		if rest, ok := strings.CutSuffix(number, u.suffix); ok {
			number, factor = strings.TrimSpace(rest), u.factor
			break
		}
	}
	f, err := strconv.ParseFloat(number, 64)
	if err != nil || math.IsNaN(f) || strings.ContainsAny(number, "xXpP_iI") {
		return 0, fmt.Errorf("%q is no amount", text)
	}
	if f *= factor; f < 0 || f > maxAmount {
		return 0, fmt.Errorf("%q is not between 0 and %d", text, int64(maxAmount))
	}
	return int64(math.Round(f * Milli)), nil
}

// Format formats an amount in thousandths. Memory and disk are shown in the largest binary unit that fits.
func Format(dimension string, amount int64) string {
	if dimension == state.AttrMemory || dimension == state.AttrDisk {
		for i := 3; i >= 0; i-- {
			if f := float64(amount) / Milli / units[i].factor; f >= 1 {
				return strconv.FormatFloat(math.Round(f*10)/10, 'f', -1, 64) + " " + units[i].suffix
			}
		}
	}
	return strconv.FormatFloat(float64(amount)/Milli, 'f', -1, 64)
}

// Duration formats a time as a model has it: "1h30m", not "1h30m0s".
func Duration(d time.Duration) string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
}
