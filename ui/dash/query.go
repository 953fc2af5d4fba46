package dash

import (
	"net/http"
	"slices"

	"github.com/labstack/echo/v4"
)

// checked returns a route's handler. That of a change first refuses a query which it would ignore: a ?preview that it does not have, or a
// misspelt one, would make the change. The key "_", by which scripts get past caches, is let through.
func (r route) checked() echo.HandlerFunc {
	if r.method == http.MethodGet {
		return r.handle
	}
	return func(c echo.Context) error {
		for key, values := range c.QueryParams() {
			if key != "_" && !slices.Contains(r.takes, key) {
				return badQuery("this request takes no ?" + printable(key) + ", and nothing was changed: see /api/v1/openapi.json")
			}
			if key == "preview" && (values[0] == "false" || values[0] == "0") {
				return badQuery("?preview has no value that turns it off, and nothing was changed: leave it out")
			}
		}
		return r.handle(c)
	}
}

func badQuery(why string) error { return echo.NewHTTPError(http.StatusBadRequest, why) }
