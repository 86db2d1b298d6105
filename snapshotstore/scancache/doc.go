// Package scancache records the content that each file had when it was last read. A file whose size, times and inode
// are unchanged need not be read again.
//
// A cache is a tree of blocks, with one list of records per directory. It is read in step with the directory scan, in
// ascending order of names. So it needs memory for only one block per directory level.
//
//	cache  = "ISOSCAN1" created[8] block*
//	block  = length[4] tag[32] kind[1] payload      length of kind and payload, at most 1 MiB
//	tag    = keyed hash of created[8] offset[8] kind payload
//	  'E' records of one directory, in order of names
//	  'I' index: offsets[8] of a directory's blocks of records
//	  'T' end: offset[8] of the root's index, number of files[8]; the last block
//	record = 'f' ctime dev ino entry                 entry as in a snapshot, ctime as its time
//	       | 'd' nameLen name offset                 of that directory's index
//
// A large file whose times were too new to trust has ctime, dev and ino 0. Its record only tells where its chunks were.
//
// A block's tag authenticates its content, its offset and its cache. The only effect of damage is that files are read again.
package scancache

const (
	magic     = "ISOSCAN1"
	headerLen = 16
	tagLen    = 4 + 32         // length and keyed hash before each block
	endLen    = tagLen + 17    // size of the last block, which ends a cache
	fullBlock = 64 << 10       // a block of records is closed once it has this many bytes
	maxBlock  = 1 << 20        // size limit of one block
	maxSize   = int64(1) << 30 // size limit of one cache; further files are not recorded
	maxCaches = 1024           // beyond this number of caches in a directory, Trim removes the oldest

	kindRecords = 'E'
	kindIndex   = 'I'
	kindEnd     = 'T'
)
