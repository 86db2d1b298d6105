package hostpath

import (
	"fmt"
	"testing"
)

func TestMountsHolding(t *testing.T) {
	t.Parallel()
	const table = "/dev/sda / ext4 rw 0 0\nsystemd /mnt/my\\040disk autofs rw 0 0\n/dev/sdb /mnt/my\\040disk xfs rw 0 0\nnas:/ /srv/app/media nfs4 rw 0 0\n"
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
