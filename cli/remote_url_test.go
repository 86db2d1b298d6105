package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestSurplusURLIsNotEchoed(t *testing.T) {
	if err := between(0, 0)(&cobra.Command{}, []string{"sftp://me:hunter2@nas/b"}); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Error(err)
	}
}
