package source

import (
	"io/fs"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

func isProgram(info fs.FileInfo) bool {
	return slices.Contains([]string{".exe", ".bat", ".cmd"}, strings.ToLower(filepath.Ext(info.Name())))
}

// killChildrenToo does nothing: Windows has no process groups to kill. Cmd.WaitDelay ends the wait for children.
func killChildrenToo(*exec.Cmd) {}
