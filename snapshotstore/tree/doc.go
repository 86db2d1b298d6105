// Package tree defines the format of packages and snapshots: Merkle trees of content-addressed objects.
//
// An object has at most MaxObject plain bytes. Its ID is their BLAKE3 hash, which is keyed in snapshots. There are four
// kinds:
//
//	chunk      a piece of a file, with content-defined boundaries (cut.go)
//	list       refs to the chunks, or smaller lists, of one large file
//	directory  entries, or refs to the parts of one large directory
//	root       the root of a snapshot
//
// A package is identified by the ID of its root directory, a snapshot by the ID of its root object. The same content
// has the same ID on every machine.
//
// # Packages: version 1
//
// Integers are unsigned varints in their shortest form. A list or a directory:
//
//	+-----+---+-------+----------------------------------------------+
//	| 'L' | 1 | level | ref ref ref ...                 (level 1..8) |
//	| 'D' | 1 | 0     | entry entry ...      names strictly ascending |
//	| 'D' | 1 | level | ref ref ref ...                 (level 1..8) |
//	+-----+---+-------+----------------------------------------------+
//	  1 B  1 B   1 B
//
//	ref in 'L' = id[32] bytes              level 1: chunks, n: lists of level n-1
//	ref in 'D' = id[32] entries files bytes        directories of level n-1
//
//	entry = kind[1] mode nameLen name, then
//	  'd' directory  entries files bytes id[32]    totals of what is beneath
//	  'f' file       size level n, n times (id[32] bytes)        n <= 16
//	  'l' symlink    targetLen target
//
// Level 0 in the entry of a file means that its refs are chunks.
//
// Each ref states the totals of its subtree, and every reader that follows the ref checks them. So the totals in a root are valid
// for the whole tree. One comparison at the root rejects a tree that is too large, even if it repeats subtrees.
//
// # Snapshots: version 2
//
// Lists and directories are as above, with version 2. The root is
//
//	+-----+---+---+-------------+------+------+------------------------------+
//	| 'S' | 2 | 0 | content[32] | mode | meta | entries files bytes id[32]   |
//	+-----+---+---+-------------+------+------+------------------------------+
//	                mode and meta of the root directory, and a ref to it
//
//	entry = kind[1] mode meta nameLen name, then
//	  'd', 'f', 'l'  as above
//	  'h' hard link  pathLen path                  of an 'f' that comes earlier in the walk
//	  'p' fifo       nothing
//	meta  = uid gid seconds nanoseconds n, n times (nameLen name valueLen value)
//
// mode is at most 07777; that of a hard link is 0, and its meta is empty. seconds is a signed (zigzag) varint.
// Attributes are in ascending order: user.* and the two system.posix_acl_*, together at most 64 KiB.
//
// A ref in a file or list whose id is all zeros is a hole. Every aligned 64 KiB block of zeros (a grain) is a hole,
// regardless of how the file system stores it. Each run of data between holes is chunked separately.
//
// content identifies a snapshot without its times. It is the keyed hash of the root's entry, with name and time cleared and the
// directory's id replaced by the directory's content. The content of a directory is the keyed hash of its concatenated entries,
// with times and ids changed in the same way. It does not depend on how a large directory is split.
package tree
