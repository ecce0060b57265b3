package security

var RouteRoles, CommandRoles = routeRoles, commandRoles
