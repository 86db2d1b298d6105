package ingress

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"

	"github.com/isonomia-mesh/isonomia/activate/net/accesslog"
)

// requestError is why a request did not get a service's complete response. Its text is sent to clients, so it must reveal nothing internal.
type requestError struct {
	status  int
	failure accesslog.Failure
	text    string
}

func (r *requestError) Error() string { return r.text }

var (
	errBadTarget         = &requestError{http.StatusBadRequest, accesslog.BadRequest, "The request's method, host or path is malformed."}
	errDotSegment        = &requestError{http.StatusBadRequest, accesslog.BadRequest, `A path must not contain "..".`}
	errBadBody           = &requestError{http.StatusBadRequest, accesslog.BadRequest, "The request's body is malformed or incomplete."}
	errConnect           = &requestError{http.StatusNotImplemented, accesslog.BadRequest, "CONNECT is not supported."}
	errUnknownHost       = &requestError{http.StatusNotFound, accesslog.UnknownHost, "No site has this host name."}
	errUnknownPath       = &requestError{http.StatusNotFound, accesslog.UnknownPath, "Nothing is published at this path."}
	errMisdirected       = &requestError{http.StatusMisdirectedRequest, accesslog.Misdirected, "This connection was opened for another site. Please send the request over a new connection."}
	errNotAllowed        = &requestError{http.StatusForbidden, accesslog.NotAllowed, "Your address is not allowed here."}
	errUnauthorized      = &requestError{http.StatusUnauthorized, accesslog.Unauthorized, "A user name and a password are required."}
	errTooLarge          = &requestError{http.StatusRequestEntityTooLarge, accesslog.TooLarge, "The request's body is larger than this site accepts."}
	errMaintenance       = &requestError{http.StatusServiceUnavailable, accesslog.Maintenance, "The site is down for maintenance."}
	errOverloaded        = &requestError{http.StatusServiceUnavailable, accesslog.Overloaded, "Too many requests are in progress. Try again shortly."}
	errBusy              = &requestError{http.StatusServiceUnavailable, accesslog.Overloaded, "The service is busy. Try again shortly."}
	errUnavailable       = &requestError{http.StatusServiceUnavailable, accesslog.Unavailable, "The service is not running. Try again later."}
	errUpstreamFailed    = &requestError{http.StatusBadGateway, accesslog.UpstreamFailed, "The service gave no valid response."}
	errNotSynced         = &requestError{http.StatusBadGateway, accesslog.NotSynced, "The request was handled, but its changes may not have been saved."}
	errUpstreamTimeout   = &requestError{http.StatusGatewayTimeout, accesslog.UpstreamTimeout, "The service did not respond in time."}
	errClientTimeout     = &requestError{http.StatusRequestTimeout, accesslog.ClientTimeout, "The request's body did not arrive in time."}
	errNoFile            = &requestError{http.StatusNotFound, accesslog.UnknownPath, "There is no such file."}
	errReadOnly          = &requestError{http.StatusMethodNotAllowed, accesslog.BadRequest, "Files can only be read. This address accepts only GET and HEAD requests."}
	errAuthFailed        = &requestError{http.StatusServiceUnavailable, accesslog.AuthFailed, "Your login cannot be checked now. Try again later."}
	errForbiddenUpstream = &requestError{http.StatusServiceUnavailable, accesslog.Unavailable, "This machine may not connect to the site's server, because its administrator has not allowed that server."}
	errLoop              = &requestError{http.StatusLoopDetected, accesslog.UpstreamFailed, "The request is in a loop: the site's upstream server points back to the site."}
	errClientLeft        = &requestError{accesslog.StatusClientLeft, accesslog.ClientLeft, "The client closed the connection."}
)

const (
	plainTextContentType = "text/plain; charset=utf-8"
	maintenancePage      = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark">
<title>Down for maintenance</title>
<body style="font-family: system-ui, sans-serif; text-align: center; margin-top: 30vh">
<h1>Down for maintenance</h1>
<p>Please try again in a few minutes.</p>
</html>
`
)

func (x *httpExchange) sendError(r *requestError) {
	h := x.Header()
	h.Set("Cache-Control", "no-store")
	switch r.status {
	case http.StatusUnauthorized:
		h.Set("WWW-Authenticate", fmt.Sprintf(`Basic realm=%q, charset="UTF-8"`, x.entry.Host))
	case http.StatusMethodNotAllowed:
		h.Set("Allow", "GET, HEAD")
	case http.StatusServiceUnavailable:
		h.Set("Retry-After", "30")
	}
	if r.failure == accesslog.Overloaded {
		h.Set("Retry-After", "5")
	}
	if r == errOverloaded && x.request.ProtoMajor < 3 { // close the connection too, because an open connection takes as much memory as the refused request would
		h.Set("Connection", "close")
	}
	if r.failure == accesslog.Maintenance {
		x.reply(r.status, "text/html; charset=utf-8", cmp.Or(x.site.MaintenancePage, maintenancePage))
		return
	}
	x.reply(r.status, plainTextContentType, fmt.Sprintf("%d %s\n%s\n", r.status, http.StatusText(r.status), r.text))
}

func (x *httpExchange) redirect(status int, location string) {
	if query := x.request.URL.RawQuery; query != "" {
		location += "?" + query
	}
	x.Header().Set("Location", location)
	x.reply(status, plainTextContentType, "")
}

func (x *httpExchange) reply(status int, contentType, body string) {
	x.Header().Set("Content-Type", contentType)
	x.Header().Set("Content-Length", strconv.Itoa(len(body)))
	x.WriteHeader(status)
	if x.request.Method != http.MethodHead {
		fmt.Fprint(x, body)
	}
}
