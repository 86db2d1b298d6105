package detached

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// echo gives its pid as its trouble.
type echo struct{}

func (echo) Obey(int)              {}
func (echo) Trouble() string       { return strconv.Itoa(os.Getpid()) }
func (echo) Serve(c *net.UnixConn) { io.Copy(c, c) }

func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == "echo" {
		if len(os.Args) > 3 {
			executableID = func() string { return os.Args[3] }
		}
		testkit.Exit(Run(Socket{Dir: os.Args[2], Kind: "echo"}, echo{}))
	}
	os.Exit(m.Run())
}

func TestLife(t *testing.T) {
	for _, takesFiles := range []bool{true, false} {
		t.Run(fmt.Sprint("files=", takesFiles), func(t *testing.T) {
			t.Parallel()
			s := Socket{Dir: t.TempDir(), Kind: "echo"}
			if !takesFiles {
				os.MkdirAll(s.Path()+"/in the way", 0o700)
			}
			ensure := func(release ...string) int {
				t.Helper()
				err := s.Ensure(t.Context(), 1, append([]string{"echo", s.Dir}, release...)...)
				text, _ := s.Trouble(t.Context())
				pid, _ := strconv.Atoi(text)
				if err != nil || pid == 0 {
					t.Fatalf("pid %q, %v", text, err)
				}
				return pid
			}
			ends := func(what string, pid int) {
				testkit.Await(t, time.Minute, what+" ends", func() string {
					if syscall.Kill(pid, 0) == nil {
						return "it runs"
					}
					return ""
				})
			}
			old, upgraded := ensure("an earlier release"), ensure()
			ends("that of another program", old)
			if ensure() != upgraded {
				t.Fatal("a sound process was replaced")
			}
			syscall.Kill(upgraded, syscall.SIGSTOP)
			syscall.Wait4(upgraded, nil, syscall.WUNTRACED, nil)
			last := ensure()
			ends("one that hangs", upgraded)
			os.RemoveAll(s.Dir)
			ends("one without its directory", last)
			if _, err := s.Dial(); !errors.Is(err, ErrNotRunning) || s.Kill() != nil {
				t.Errorf("at the end: %v", err)
			}
		})
	}
}
