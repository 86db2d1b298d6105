package cli

import (
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestOnlyFileArgumentsCompleteAsFiles(t *testing.T) {
	root := newRootCommand(newConsole(strings.NewReader(""), io.Discard, io.Discard, func(string) string { return "" }))
	for line, wantsFiles := range map[string]bool{"cp": true, "config convert": true, "ids import": true, "secret import": true, "import disnix": true,
		"recovery-key": true, "status": false, "token create": false, "node add": false} {
		cmd, _, err := root.Find(strings.Fields(line))
		if err != nil {
			t.Fatal(err)
		}
		if _, got := cmd.ValidArgsFunction(cmd, nil, ""); (got == cobra.ShellCompDirectiveDefault) != wantsFiles {
			t.Errorf("%s: completion directive %d, want files: %v", line, got, wantsFiles)
		}
	}
}
