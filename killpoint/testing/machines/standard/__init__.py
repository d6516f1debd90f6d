"""The standard rules of `ClusterMachine`, their strategies, and the effect of overriding one."""
