package dash

import (
	"errors"
	"io/fs"
	"net/http"
	"strings"

	"github.com/labstack/echo/v4"
)

// page serves index.html.
func (s *Server) page(c echo.Context) error {
	body, err := fs.ReadFile(s.opts.Assets, "index.html")
	if err != nil {
		return err
	}
	c.Response().Header().Set("Cache-Control", "no-cache")
	return c.HTMLBlob(http.StatusOK, body)
}

// contentTypes are the kinds of file in the bundle; others are not served.
var contentTypes = map[string]string{
	"txt": "text/plain; charset=utf-8",
	"js":  "text/javascript; charset=utf-8", "css": "text/css; charset=utf-8",
	"svg": "image/svg+xml", "woff2": "font/woff2", "png": "image/png",
}

// asset serves a file of the bundle. A name holds a hash of its content, so it never
// changes; but for the text of the licences.
func (s *Server) asset(c echo.Context) error {
	name := "assets/" + c.Param("*")
	kind := contentTypes[name[strings.LastIndexByte(name, '.')+1:]]
	if kind == "" || !fs.ValidPath(name) {
		return echo.ErrNotFound
	}
	body, err := fs.ReadFile(s.opts.Assets, name)
	if errors.Is(err, fs.ErrNotExist) {
		return echo.ErrNotFound
	}
	if err != nil {
		return err
	}
	if !strings.HasSuffix(name, ".txt") {
		c.Response().Header().Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	return c.Blob(http.StatusOK, kind, body)
}
