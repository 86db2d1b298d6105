package runner

import "testing"

// TestProgramBehindSystemLink names /bin, which most distributions have as a link, as the directory of a program.
func TestProgramBehindSystemLink(t *testing.T) {
	t.Parallel()
	out, err := Output(t.Context(), Command{Program: "echo", Args: []string{"here"}, Dirs: []string{"/bin"}, View: &View{}})
	if err != nil || out != "here\n" {
		t.Errorf("%q, %v", out, err)
	}
}
