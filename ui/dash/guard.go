package dash

import (
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/labstack/echo/v4"
)

// contentSecurityPolicy lets the page load from and talk to its own origin only.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; " +
	"font-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// methods are those that some route has.
var methods = []string{http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut, http.MethodDelete}

// guard refuses what no page of ours sends and sets the headers that bind a browser.
func (s *Server) guard(next echo.HandlerFunc) echo.HandlerFunc {
	origins := http.NewCrossOriginProtection()
	return func(c echo.Context) error {
		h := c.Response().Header()
		h.Set("Content-Security-Policy", contentSecurityPolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("X-Frame-Options", "DENY")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		r := c.Request()
		if !slices.Contains(methods, r.Method) {
			h.Set("Allow", strings.Join(methods, ", "))
			return echo.NewHTTPError(http.StatusMethodNotAllowed, "that method is not served")
		}
		if _, ok := askedOf(r.Context()); ok {
			return next(c)
		}
		if !s.isOurs(r.Host) {
			return echo.NewHTTPError(http.StatusMisdirectedRequest, "this dashboard does not answer to that name; --http-host gives it further ones")
		}
		if origins.Check(r) != nil {
			return echo.NewHTTPError(http.StatusForbidden, "a page of another site has sent this")
		}
		c.SetRequest(behindProxy(r, s.opts.Proxies))
		return next(c)
	}
}

// isOurs reports whether a Host header names an address of this machine, or a name that it was given: a foreign site could have its own
// name point here.
func (s *Server) isOurs(hostport string) bool {
	host := hostport
	if h, _, err := net.SplitHostPort(hostport); err == nil {
		host = h
	}
	host = strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
	if slices.Contains(s.names, host) {
		return true
	}
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return host == "localhost"
	}
	if addr.Unmap().IsLoopback() {
		return true
	}
	return !s.loopback && isLocal(addr.Unmap())
}

// isLocal reports whether an address is of one of this machine's interfaces, now.
func isLocal(addr netip.Addr) bool {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return false
	}
	return slices.ContainsFunc(all, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		if !ok {
			return false
		}
		have, ok := netip.AddrFromSlice(n.IP)
		return ok && have.Unmap() == addr.WithZone("")
	})
}

// namesOf are the names that a dashboard answers to beside its addresses: those it was given, and elsewhere than on loopback the machine's.
func namesOf(given []string, loopback bool) []string {
	names := make([]string, 0, len(given)+1)
	for _, n := range given {
		names = append(names, strings.ToLower(strings.TrimSuffix(n, ".")))
	}
	if host, err := os.Hostname(); err == nil && !loopback {
		names = append(names, strings.ToLower(host))
	}
	return names
}

// certNames are what a certificate of our own is for.
func certNames(names []string) []string {
	all := append([]string{"localhost"}, names...)
	if addrs, err := net.InterfaceAddrs(); err == nil {
		for _, a := range addrs {
			if n, ok := a.(*net.IPNet); ok && !n.IP.IsLinkLocalUnicast() {
				all = append(all, n.IP.String())
			}
		}
	}
	return all
}
