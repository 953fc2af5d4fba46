// Package phrase puts numbers and names into words for people, and finds the name that a mistyped one was meant to be.
package phrase
