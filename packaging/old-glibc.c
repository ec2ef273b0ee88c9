/* With the headers of glibc 2.38 or later, the C code of AWS-LC calls these. The old glibc of `twice-cc` has only their
   predecessors, which lack the prefix 0b. No header is included, because it would rename the calls here too. */
long strtol(const char *, char **, int);
int __isoc99_vsscanf(const char *, const char *, __builtin_va_list);

long __isoc23_strtol(const char *text, char **end, int base) { return strtol(text, end, base); }

int __isoc23_sscanf(const char *text, const char *format, ...) {
  __builtin_va_list rest;
  __builtin_va_start(rest, format);
  int count = __isoc99_vsscanf(text, format, rest);
  __builtin_va_end(rest);
  return count;
}
