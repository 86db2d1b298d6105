package remote

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
)

// Scheme is the kind of a remote.
type Scheme string

const (
	S3        Scheme = "s3"
	SFTP      Scheme = "sftp"
	Directory Scheme = "file"
)

// Addressing says whether S3 requests put the bucket in the host name or the path. Its values are those of the URL parameter path-style.
type Addressing string

const (
	AutoStyle Addressing = "" // put the bucket in the host name for providers known to need that, and otherwise in the path
	PathStyle Addressing = "true"
	HostStyle Addressing = "false"
)

const (
	maxURLLength   = 2048
	urlSyntaxHint  = "write s3://BUCKET/PREFIX?endpoint=https://HOST, sftp://USER@HOST/PATH or file:///PATH"
	sftpHomePrefix = "/~"
)

// URL is the location of a backup remote. It contains no secrets. ParseURL and String convert it from and to text.
type URL struct {
	Scheme Scheme
	// Path is a directory's absolute path, or the prefix in a bucket without outer slashes. On an SFTP server a
	// relative path starts at the user's home.
	Path string

	// Fields for SFTP.
	User string
	Host string // HOST or HOST:PORT

	// Fields for S3.
	Bucket     string
	Endpoint   string // http(s)://HOST[:PORT]; empty for AWS
	Region     string // the bucket's region; if empty, the S3 server is asked for it
	Addressing Addressing
}

// errSecretInURL rejects a URL that contains credentials. Neither it nor any error checked before it may quote the URL.
var errSecretInURL = errors.New("a login does not belong in the URL, which is shown and logged: " +
	"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY for S3, or use --ssh-key-file or --password-file for SFTP (in a path, write @ as %40)")

// ParseURL parses the URL of a backup remote. Its errors never contain a password.
func ParseURL(text string) (URL, error) {
	u, err := parseURL(strings.TrimSpace(text))
	if err == nil && len(u.String()) > maxURLLength {
		err = fmt.Errorf("longer than %d bytes", maxURLLength)
	}
	if err != nil {
		return URL{}, fmt.Errorf("the remote's URL: %w", err)
	}
	return u, nil
}

func parseURL(text string) (URL, error) {
	if strings.HasPrefix(text, "/") {
		text = URL{Scheme: Directory, Path: text}.String()
	}
	if urlContainsPassword(text) {
		return URL{}, errSecretInURL
	}
	// Accept restic's form, s3:https://HOST/BUCKET.
	if strings.HasPrefix(text, "s3:http") {
		text = "s3+" + text[len("s3:"):]
	}
	parsed, err := url.Parse(text)
	if err != nil || parsed.Opaque != "" || strings.Contains(text, "#") {
		return URL{}, errors.New("malformed; " + urlSyntaxHint)
	}
	if !isPrintable(parsed.Path+parsed.Host+parsed.User.Username()) || slices.Contains(strings.Split(parsed.Path, "/"), "..") {
		return URL{}, errors.New(`the URL must not contain ".." or control characters`)
	}
	switch Scheme(parsed.Scheme) {
	case S3, "s3+http", "s3+https":
		return parseS3URL(parsed)
	case SFTP:
		return parseSFTPURL(parsed)
	case Directory:
		if parsed.Host != "" && parsed.Host != "localhost" || parsed.User != nil || parsed.RawQuery != "" || len(path.Clean(parsed.Path)) < 2 {
			return URL{}, errors.New("the URL of a directory needs three slashes and an absolute path, and takes no parameters: file:///mnt/backup")
		}
		return URL{Scheme: Directory, Path: path.Clean(parsed.Path)}, nil
	}
	return URL{}, errors.New("unknown kind of remote; " + urlSyntaxHint)
}

// urlContainsPassword checks the raw text, because url.Parse would mistake a password containing '/', '?' or '#' for a port and a path.
func urlContainsPassword(text string) bool {
	_, rest, _ := strings.Cut(text, "://")
	user, _, found := strings.CutLast(rest, "@")
	return found && rest[0] != '/' && strings.Contains(user, ":")
}

func isPrintable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

func validHost(u *url.URL) bool {
	port, err := strconv.ParseUint(cmp.Or(u.Port(), "1"), 10, 16)
	isIPv6 := strings.HasPrefix(u.Host, "[") && net.ParseIP(u.Hostname()) != nil
	return err == nil && port > 0 && !strings.HasSuffix(u.Host, ":") && (isIPv6 || isValidObjectName(u.Hostname()))
}

func parseSFTPURL(parsed *url.URL) (URL, error) {
	parsed.Host = strings.TrimSuffix(parsed.Host, ":") // accept scp's form, HOST:/PATH
	u := URL{Scheme: SFTP, User: parsed.User.Username(), Host: parsed.Host, Path: path.Clean(parsed.Path)}
	if !validHost(parsed) || parsed.Path == "" || parsed.RawQuery != "" {
		return URL{}, errors.New("write sftp://USER@HOST[:PORT]/PATH, or sftp://USER@HOST/~/PATH for a path in the user's home, without parameters")
	}
	if rest, ok := strings.CutPrefix(u.Path+"/", sftpHomePrefix+"/"); ok {
		u.Path = path.Clean(rest)
	}
	return u, nil
}

func parseS3URL(parsed *url.URL) (URL, error) {
	if parsed.User != nil {
		return URL{}, errSecretInURL
	}
	u := URL{Scheme: S3, Bucket: parsed.Host, Path: path.Clean("/" + parsed.Path)[1:]}
	if err := u.setParameters(parsed.RawQuery); err != nil {
		return URL{}, err
	}
	// Bucket names may contain dots, so the host part is a bucket unless it clearly names a server.
	protocol, explicit := strings.CutPrefix(parsed.Scheme, "s3+")
	if explicit || parsed.Port() != "" || s3utils.IsValidIP(parsed.Hostname()) || strings.HasSuffix(parsed.Host, ".amazonaws.com") {
		if u.Endpoint != "" {
			return URL{}, errors.New("the URL specifies two servers; write s3://BUCKET/PREFIX?endpoint=https://HOST")
		}
		if !explicit {
			protocol = defaultProtocol(parsed.Hostname())
		}
		var err error
		if u.Endpoint, err = ParseEndpoint(protocol + "://" + parsed.Host); err != nil {
			return URL{}, err
		}
		u.Bucket, u.Path, _ = strings.Cut(u.Path, "/")
	}
	if s3utils.CheckValidBucketName(u.Bucket) != nil || !isValidObjectName(u.Bucket) || strings.HasSuffix(u.Bucket, ".amazonaws.com") {
		return URL{}, errors.New("the URL needs a bucket name of 3 to 63 letters, digits, dots and hyphens: s3://BUCKET/PREFIX or s3://HOST:PORT/BUCKET/PREFIX")
	}
	return u, nil
}

func defaultProtocol(host string) string {
	if hostaddr.IsLoopback(host) {
		return "http"
	}
	return "https"
}

func (u *URL) setParameters(query string) error {
	values, err := url.ParseQuery(query)
	if err != nil {
		return errors.New("malformed parameters; write ?endpoint=https://HOST&region=REGION")
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		if len(values[key]) > 1 {
			return fmt.Errorf("parameter %.20q is given twice", key)
		}
		if err := u.setParameter(key, values.Get(key)); err != nil {
			return err
		}
	}
	return nil
}

func (u *URL) setParameter(key, value string) (err error) {
	switch strings.NewReplacer("-", "", "_", "").Replace(strings.ToLower(key)) {
	case "endpoint", "endpointurl":
		u.Endpoint, err = ParseEndpoint(value)
	case "region":
		if u.Region = value; !isValidObjectName(value) || strings.Contains(value, "/") {
			return errors.New("region must be a name such as eu-central-1")
		}
	case "pathstyle", "forcepathstyle", "s3forcepathstyle", "usepathstyle":
		on, err := strconv.ParseBool(cmp.Or(value, "true"))
		if err != nil {
			return errors.New("path-style must be true or false")
		}
		u.Addressing = Addressing(strconv.FormatBool(on))
	case "accesskey", "accesskeyid", "secretkey", "secretaccesskey", "secret", "password":
		return errSecretInURL
	default:
		return fmt.Errorf("unknown parameter %.20q; the parameters are endpoint (http://HOST:PORT for a server without TLS), region and path-style", key)
	}
	return err
}

// ParseEndpoint parses the address of an S3 server for URL.Endpoint. The protocol defaults to https, or to http for a loopback address.
func ParseEndpoint(text string) (string, error) {
	if strings.Contains(text, "@") {
		return "", errSecretInURL
	}
	if !strings.Contains(text, "://") {
		text = defaultProtocol((&url.URL{Host: text}).Hostname()) + "://" + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || !validHost(u) || strings.Trim(u.Path, "/")+u.RawQuery+u.Fragment != "" {
		return "", errors.New("the endpoint must be https://HOST[:PORT] or http://HOST[:PORT], without a path")
	}
	return u.Scheme + "://" + u.Host, nil
}

// String returns the URL in its canonical form.
func (u URL) String() string {
	out := url.URL{Scheme: string(u.Scheme), Host: u.Host, Path: u.Path}
	if u.User != "" {
		out.User = url.User(u.User)
	}
	if u.Scheme == SFTP && !path.IsAbs(u.Path) {
		out.Path = path.Join(sftpHomePrefix, u.Path)
	}
	if u.Scheme == S3 {
		var query []string // the query is built by hand, because none of its values needs escaping
		for _, p := range [][2]string{{"endpoint", u.Endpoint}, {"region", u.Region}, {"path-style", string(u.Addressing)}} {
			if p[1] != "" {
				query = append(query, p[0]+"="+p[1])
			}
		}
		out.Host, out.RawQuery = u.Bucket, strings.Join(query, "&")
	}
	out.RawPath = strings.ReplaceAll(out.EscapedPath(), "@", "%40") // escape @ in the path, so that urlContainsPassword does not mistake the path for credentials
	return out.String()
}
