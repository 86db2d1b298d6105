# Few linters, each with its reason.
version: "2"
linters:
  default: none
  enable:
    - govet        # what the compiler team considers wrong
    - staticcheck  # real bugs, few false alarms
    - errcheck     # an error dropped by accident is the usual way to lose data
    - unused       # dead code misleads
    - ineffassign  # an assignment that nobody reads is a mistake or a leftover
    - bodyclose    # a leaked response body holds a stream of the mesh
    - errorlint    # sentinels travel wrapped here: == on errors is a bug
  settings:
    staticcheck:
      checks: [all, "-QF*", "-ST*"] # not what is only said in another way
    errcheck:
      exclude-functions:
        - (*github.com/zeebo/blake3.Hasher).Write # a hash takes everything
        - (*bufio.Writer).Write                   # keeps its error until Flush
        - (*bufio.Writer).WriteString
  exclusions:
    rules:
      # These are exact: an error that wraps io.EOF is a failure that must not pass as the end of a file, fs.Skip* mean
      # what they mean to fs.WalkDir, and system calls return bare numbers.
      - source: '[!=]= (io\.(EOF|ErrUnexpectedEOF)|fs\.Skip(Dir|All)|(unix|syscall)\.E[A-Z]+)\b'
        linters: [errorlint]
      # age has deprecated X25519 in favour of post-quantum keys. Recovery keys and remotes are stored in that format, and must keep opening.
      - text: 'SA1019: filippo\.io/age\.(GenerateX25519Identity|ParseX25519Recipient) '
        linters: [staticcheck]
      # A test that loses an error fails at what it then finds.
      - path: _test\.go
        linters: [errcheck]
      # Close of what was read, Remove while tidying up, and words to somebody who may have gone. What was written is
      # closed in a checked errors.Join, or was synced before: look for that by eye. Flush is not excepted.
      - text: Error return value of .[a-zA-Z0-9_.()*/]*(Close|close|Remove|RemoveAll|Fprint|Fprintf|Fprintln). is not checked
        linters: [errcheck]
formatters:
  enable:
    - gofmt # one way to write it
issues:
  max-issues-per-linter: 0 # all of them
  max-same-issues: 0
