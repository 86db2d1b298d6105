package cli

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestLaterSuccessHidesNoFailedCommand(t *testing.T) {
	t.Parallel()
	now := time.Now()
	for ends, want := range map[string]string{"00": "0", "30": "30", "03": "3", "3400": "40"} { // a digit is an exit code
		var status api.Status
		for _, digit := range ends {
			status.OneOffs = append(status.OneOffs, api.OneOffStatus{Service: "web", Node: "n1", Unattended: true, Exit: &api.Exit{Code: int(digit - '0'), At: now}})
		}
		codes := regexp.MustCompile(`code \d`).FindAllString(renderOneOffs(status, now, 200), -1)
		if got := strings.ReplaceAll(strings.Join(codes, ""), "code ", ""); got != want {
			t.Errorf("after the exit codes %s, status shows %s instead of %s", ends, got, want)
		}
	}
}
