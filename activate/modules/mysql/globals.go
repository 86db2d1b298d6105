package mysql

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	maxPacket         = 1 << 30
	sharedLockTimeout = 10 * time.Second // how long to wait while another process resets the server's global variables
)

// globalVariable is a server variable that a session cannot set for itself. It needs the given value if the SQL condition in when holds.
type globalVariable struct {
	name  string
	value int
	when  string
}

var (
	// Dumps and loads need large packets, because a value is larger in a dump than in its table.
	largePacketsVariable = globalVariable{"max_allowed_packet", maxPacket, "TRUE"}
	// With a binary log, only SUPER may create triggers and functions, since replicas would run them. A row-based log has no such risk.
	trustFunctionCreatorsVar = globalVariable{"log_bin_trust_function_creators", 1, "@@GLOBAL.log_bin AND @@GLOBAL.binlog_format = 'ROW'"}
)

// overriddenGlobalVariables has, by socket, the number of callers that need raised variables, and the statements that set those back.
var overriddenGlobalVariables = struct {
	sync.Mutex
	users map[string]int
	undo  map[string]string
}{users: map[string]int{}, undo: map[string]string{}}

// allowLargePackets raises max_allowed_packet for new sessions until back is called.
func (s server) allowLargePackets(ctx context.Context) (back func()) {
	return s.overrideGlobalVariables(ctx, largePacketsVariable)
}

// overrideGlobalVariables sets variables until the last caller has called back. If the account may not change them, they stay as they are.
func (s server) overrideGlobalVariables(ctx context.Context, globals ...globalVariable) (back func()) {
	if s.loading {
		return func() {}
	}
	alone, release := lockSocketDirShared(ctx, filepath.Dir(s.socket))
	overriddenGlobalVariables.Lock()
	defer overriddenGlobalVariables.Unlock()
	overriddenGlobalVariables.users[s.socket]++
	// Every caller checks the values, because the first caller may have been cancelled, or the server may have restarted since.
	var look, set string
	for _, g := range globals {
		look += fmt.Sprintf("SELECT JSON_ARRAY('%[1]s', @@GLOBAL.%[1]s + 0, %[2]d) FROM DUAL WHERE @@GLOBAL.%[1]s <> %[2]d AND %[3]s;\n", g.name, g.value, g.when)
	}
	rows, _ := s.ask(ctx, look)
	for _, r := range rows {
		overriddenGlobalVariables.undo[s.socket] += fmt.Sprintf("SET GLOBAL %s = %s;\n", r.Text(0), r.Text(1))
		set += fmt.Sprintf("SET GLOBAL %s = %s;\n", r.Text(0), r.Text(2))
	}
	if set != "" {
		_, _ = s.ask(ctx, set)
	}
	return func() {
		overriddenGlobalVariables.Lock()
		defer overriddenGlobalVariables.Unlock()
		defer release()
		if overriddenGlobalVariables.users[s.socket]--; overriddenGlobalVariables.users[s.socket] == 0 && overriddenGlobalVariables.undo[s.socket] != "" && alone() {
			_, _ = s.ask(context.WithoutCancel(ctx), overriddenGlobalVariables.undo[s.socket])
			delete(overriddenGlobalVariables.undo, s.socket)
		}
	}
}

// lockSocketDirShared takes a shared lock on the directory of a server's socket, because several agents of a machine may use one server.
// alone makes the lock exclusive, and reports false if another process has it too. The variables then stay raised until this
// process has used them again. If the lock is not to be had, the caller goes on as if it were alone.
func lockSocketDirShared(ctx context.Context, dir string) (alone func() bool, release func()) {
	f, err := os.Open(dir)
	if err != nil {
		return func() bool { return true }, func() {}
	}
	lock := func(how int) bool {
		return !errors.Is(syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB), syscall.EWOULDBLOCK)
	}
	shared := wait.Retry(ctx, sharedLockTimeout, 10*time.Millisecond, func() bool { return lock(syscall.LOCK_SH) })
	return func() bool { return !shared || lock(syscall.LOCK_EX) }, func() {
		lock(syscall.LOCK_UN) // unlock explicitly, because a child between fork and exec would keep the lock beyond Close
		f.Close()
	}
}
