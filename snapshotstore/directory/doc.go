// Package directory converts between directories on disk and trees of objects.
//
// Scan reads a directory, and a Writer creates one. Both handle packages and snapshots, which differ in what they keep:
//
//	            package                              snapshot
//	modes       whether a file can be executed       all, with set-uid, set-gid and sticky
//	metadata    none                                 owners, times, extended attributes, access control lists
//	hard links  each becomes a separate file         kept
//	zeros       ordinary bytes                       holes, in whole grains of 64 KiB
//	symlinks    relative ones that stay in the tree  any
//	others      refused                              fifos; sockets and devices are left out
//	a change    ends the scan                        is counted
//
// Every entry below the top directory is opened relative to its open parent (openat), and no symlink is followed. Owners, modes
// and times are set on open files, so that they cannot reach a file that has taken the name meanwhile.
package directory
