// Package chart draws time series and leader periods as inline SVG.
//
// The SVG has no style attributes, because the Content-Security-Policy forbids them. Colours come
// from classes. The stylesheet sets the size, and the viewBox is stretched to it. Labels are HTML
// around the SVG, so that they are not stretched too.
package chart
