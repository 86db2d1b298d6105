package hostpath

import (
	"fmt"
	"testing"

	"github.com/moby/sys/mountinfo"
)

func TestMountsHolding(t *testing.T) {
	t.Parallel()
	table := []*mountinfo.Info{{Mountpoint: "/", FSType: "ext4"}, {Mountpoint: "/mnt/my disk", FSType: "autofs"}, {Mountpoint: "/mnt/my disk", FSType: "xfs"},
		{Mountpoint: "/srv/app/media", FSType: "nfs4"}}
	for path, want := range map[string]string{
		"/mnt/my disk/app": "[{/mnt/my disk xfs }]",
		"/mnt/my disk":     "[{/mnt/my disk xfs }]",
		"/mnt/my":          "[{/ ext4 }]",
		"/srv/app":         "[{/ ext4 } {/srv/app/media nfs4 }]",
	} {
		if got := fmt.Sprint(mountsHolding(table, path)); got != want {
			t.Errorf("%s is on %s, want %s", path, got, want)
		}
	}
}
