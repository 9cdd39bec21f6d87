/* The C++ library's source of random numbers. glibc has this function since 2.36 only. The binary contains a C++ library that calls
   it, and a release must run with glibc 2.34. */
#include <stdint.h>
#include <stdlib.h>
#include <unistd.h>

uint32_t arc4random(void) {
  uint32_t number;
  if (getentropy(&number, sizeof number) != 0) {
    abort();
  }
  return number;
}
