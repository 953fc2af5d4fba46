package dash

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// proxied is in the context of a request that came from a reverse proxy of Options.Proxies.
type proxied struct {
	secure bool // the browser speaks TLS to the proxy
}

type proxiedKey struct{}

func proxiedOf(ctx context.Context) (proxied, bool) {
	p, ok := ctx.Value(proxiedKey{}).(proxied)
	return p, ok
}

// behindProxy returns the request as its sender has made it, if it has come from one of the proxies.
func behindProxy(r *http.Request, proxies []netip.Addr) *http.Request {
	sender, err := netip.ParseAddr(addressOf(r))
	if err != nil || !slices.Contains(proxies, sender.Unmap()) {
		return r
	}
	// Each proxy appends its own peer. What stands before the first stranger, that stranger may have made up.
	for _, hop := range slices.Backward(strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")) {
		peer, err := netip.ParseAddr(strings.TrimSpace(hop))
		if err != nil || !slices.Contains(proxies, sender.Unmap()) {
			break
		}
		sender = peer.WithZone("")
	}
	r = r.WithContext(context.WithValue(r.Context(), proxiedKey{}, proxied{secure: r.Header.Get("X-Forwarded-Proto") == "https"}))
	r.RemoteAddr = net.JoinHostPort(sender.Unmap().String(), "0")
	return r
}
