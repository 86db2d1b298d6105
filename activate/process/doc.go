// Package process is the module for services of type "process": a program that runs under the keeper.
//
// # What a program gets
//
// A program inherits nothing of the agent's environment. The spec may add variables and override these defaults:
//
//	PATH                   /usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
//	HOME                   the home directory of the spec's User; without one, STATE_DIRECTORY
//	USER                   the spec's User; without one, the service's name
//	LANG                   C.UTF-8
//	TMPDIR                 RunDir/tmp, 0700, emptied before every start
//
// These variables override the spec:
//
//	STATE_DIRECTORY        StateDir, 0700, kept between starts
//	CREDENTIALS_DIRECTORY  one file for each secret, if the instance has secrets
//	ISONOMIA_SERVICE       the service's name
//	ISONOMIA_NODE          the node's name
//	ISONOMIA_EPOCH         the log index of the claim for this start
//	NOTIFY_SOCKET          a datagram socket for sd_notify messages (unless its path would be too long)
//	WATCHDOG_USEC          the longest time between two WATCHDOG=1 messages, if the spec has a Watchdog
//	ISONOMIA_INSTANCE      the mark by which the keeper finds the program's processes
//
// The spec's Files are written to the instance's FilesDir, mode 0700, before every start.
//
// The default working directory is the package, which is read-only. So a program finds its own files, and an attempt to
// write beside them fails at once. Its stdin is /dev/null, and its default umask is 022. It must stay in the foreground:
// when the main process ends, the others are stopped.
//
// # When it is ready
//
// The first rule that applies decides:
//
//  1. A program with a health check is ready when the check succeeds.
//  2. A program that has sent any message to NOTIFY_SOCKET is ready when it sends READY=1.
//  3. A program that opens its own ports is ready when they all accept connections.
//  4. Any other program is ready when it has run for one second, or for the spec's Steady.
//
// No rule applies before the program has run for the spec's LeastAge.
//
// Rule 2 is for the main process. Another one can delay rules 3 and 4 while it lives, and its READY=1 needs an open port.
//
// Rule 3 or 4 may apply before a program's first message. Health.Notify prevents that: then only READY=1 counts.
package process
