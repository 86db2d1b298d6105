// Package snapshotstore stores the packages of services and the snapshots of their state, and copies them between
// nodes.
//
// A Store is a directory of content-addressed objects. Package tree defines how directories and files are split into
// objects, and how objects are named. Package directory converts between directories and trees, and package archive
// between tar archives and trees. DESIGN.md explains the operations; this comment defines the formats.
//
// # Stored objects (object.go)
//
//	+--------+------------+--------------+---------------------+
//	| format | key number | plain length | payload             |
//	|  1 B   |  4 B LE    |  4 B LE      | 0..256 KiB          |
//	+--------+------------+--------------+---------------------+
//
//	format, low four bits:  1 uncompressed, 2 one zstd frame,
//	                        3 a delta: one zstd frame with dictionary 1 (in streams only, never in packs)
//	format, high four bits: 0 named by plain BLAKE3, 1 by keyed BLAKE3
//	key number:             0 not encrypted. Otherwise the payload is nonce[12], AES-256-GCM ciphertext, tag[16].
//	                        The header is authenticated. The number and the key for IDs are derived from the state's key
//
// # The directory of a store (pack.go)
//
//	DIR/lock               locked with flock by the process that uses the store
//	DIR/store              "isonomia store 1\n"
//	DIR/scans/state-NAME   scan caches of PutState: see package scancache. They may be deleted
//	DIR/scans/warm-NAME    the same, of warm copies of RestoreState
//	DIR/packs/N.pack       sealed, never changed
//	DIR/packs/N.open       being appended to
//	DIR/packs/N.tmp        output of an unfinished Collect: Open removes it
//	DIR/aside/N-ID         the bytes of a damaged object
//
//	pack   = header record* [index trailer]          the last two when it is sealed
//	header = "ISOPACK1" created[8]                   seconds since 1970, LE
//	record = id[32] length[4] crc32c(id length stored)[4] stored[length]
//	index  = (id[32] offset[4] length[4])*           sorted by id; offset of stored
//	trailer= count[4] blake3(header index count)[32] "ISOPEND1"
//
// The NAME of a cache is the first half of a keyed hash, in hexadecimal. The input is "state" or "warm", NUL, and the
// state's name or the destination.
//
// # Streams of objects (frames.go)
//
//	stream = "ISOF" 1 frame* end
//	'O' id[32] length[4] stored[length]   an object, as stored
//	'M' id[32]                            the sender does not have the object
//	'E' count[4]                          end, with the number of frames before it
//
// A stream without an end frame was truncated. The objects received so far are still usable, because each is verified by its ID.
//
// # Requests for deltas (delta.go)
//
//	request = "ISOW" 1 want*                  at most 4,096
//	want    = id[32] n[1], n times base[32]   n <= 16
//
// The answer is a stream of frames, in which an object with bases may be a delta. The delta's dictionary is the plain
// bytes of its bases in the order of the request, up to 1 MiB. Both sides verify each base, so both have the same
// dictionary.
package snapshotstore
